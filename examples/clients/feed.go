// Follows a prefix, using only the standard library. Prints each change until the key PREFIX + "end" exists.
//
// Usage: go run feed.go [SERVER [PREFIX]]
// SERVER is a URL or the absolute path of a Unix socket.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"net"
	"net/http"
	"net/url"
	"os"
	"reflect"
	"sort"
	"strings"
	"time"
)

var client http.Client

type change struct {
	Key   string
	Value any // a string, or a map with "base64" if it is not UTF-8
}

// follow reads one connection, and returns the last id.
func follow(target, lastID string, take func(name string, data change)) string {
	request, err := http.NewRequest("GET", target, nil)
	if err != nil {
		panic(err)
	}
	request.Header.Set("Accept", "text/event-stream")
	request.Header.Set("Last-Event-ID", lastID)
	answer, err := client.Do(request)
	if err != nil {
		return lastID
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK && answer.StatusCode != http.StatusServiceUnavailable {
		log.Fatal(answer.Status)
	}
	lines := bufio.NewReader(answer.Body)
	name, data, id := "", "", lastID
	for {
		line, err := lines.ReadString('\n')
		if err != nil {
			return lastID
		}
		field, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ": ")
		switch field {
		case "event":
			name = value
		case "data":
			data = value
		case "id":
			id = value
		case "":
			var parsed change
			if name != "" && json.Unmarshal([]byte(data), &parsed) == nil {
				take(name, parsed)
			}
			// An id counts only once its event is complete.
			name, data, lastID = "", "", id
		}
	}
}

// difference returns the sorted keys that were added, changed or removed.
func difference(before, after map[string]any) (keys []string) {
	for key, value := range after {
		if !reflect.DeepEqual(before[key], value) {
			keys = append(keys, key)
		}
	}
	for key := range before {
		if _, found := after[key]; !found {
			keys = append(keys, key)
		}
	}
	sort.Strings(keys)
	return keys
}

func report(key string, values map[string]any) {
	if value, found := values[key]; found {
		fmt.Println(key, "=", value)
	} else {
		fmt.Println(key, "is gone")
	}
}

func main() {
	base, prefix := "http://localhost:8081", "demo/"
	if len(os.Args) > 1 {
		base = os.Args[1]
	}
	if len(os.Args) > 2 {
		prefix = os.Args[2]
	}
	if socket := base; strings.HasPrefix(socket, "/") {
		base = "http://localhost"
		client.Transport = &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", socket)
		}}
	}
	// values stays usable while a new state arrives in incoming. Once synced, they are one map.
	var values, incoming map[string]any
	isSynced := false
	take := func(name string, data change) {
		switch name {
		case "reset":
			incoming, isSynced = map[string]any{}, false
		case "synced":
			fmt.Println("synced with", len(incoming), "keys")
			if values != nil {
				for _, key := range difference(values, incoming) {
					report(key, incoming)
				}
			}
			values, isSynced = incoming, true
		default:
			if name == "put" {
				incoming[data.Key] = data.Value
			} else { // delete, expire
				delete(incoming, data.Key)
			}
			if isSynced {
				report(data.Key, values)
			}
		}
		if _, isOver := values[prefix+"end"]; isOver {
			os.Exit(0)
		}
	}
	lastID := ""
	for {
		lastID = follow(base+"/map?prefix="+url.QueryEscape(prefix), lastID, take)
		time.Sleep(200 * time.Millisecond)
	}
}
