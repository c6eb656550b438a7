// Lets test_scenarios.py use client.go. Driver in actors.py describes the lines that this reads and writes.
package main

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	sidecar "gossip-sidecar/clients/go"
)

type object = map[string]any

type request struct {
	Call, Address, Token, Key, Hex, Replicas string
	Keys                                     []string
	Pairs                                    [][2]string
	TTL, Wait, Timeout                       float64
	IfMatch                                  string `json:"if_match"`
	IfAbsent                                 bool   `json:"if_absent"`
	UntilFile                                string `json:"until_file"`
	Throws, Logs, Hangs                      bool
}

var (
	client  *sidecar.Client
	live    *sidecar.LiveCopy
	timeout = time.Hour
	mayGoOn = make(chan struct{})

	heard    sync.Mutex
	changes  = []any{}
	failures = []any{}
)

func main() {
	requests := json.NewDecoder(os.Stdin)
	answers := json.NewEncoder(os.Stdout)
	for requests.More() {
		var r request
		must(requests.Decode(&r))

		if result, err := call(r); err != nil {
			must(answers.Encode(object{"error": showError(err)}))
		} else {
			must(answers.Encode(object{"result": result}))
		}
	}
}

func call(r request) (any, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout+seconds(r.Wait))
	defer cancel()
	options := &sidecar.Options{TTL: seconds(r.TTL), Wait: seconds(r.Wait), Replicas: r.Replicas, IfMatch: r.IfMatch, IfAbsent: r.IfAbsent}

	switch r.Call {
	case "default_address":
		return sidecar.DefaultAddress, nil
	case "connect":
		client = sidecar.New(r.Address, r.Token)
		if r.Timeout > 0 {
			timeout = seconds(r.Timeout)
		}
	case "print_client":
		return fmt.Sprintf("%v %+v %#v", client, client, client), nil
	case "get":
		return showText(client.Get(ctx, r.Key, options))
	case "entry":
		entry, found, err := client.Get(ctx, r.Key, nil)
		if !found {
			return nil, err
		}
		return showEntry(&entry), err
	case "entries":
		return showEntries(client.Entries(ctx, r.Key))
	case "put":
		value, err := hex.DecodeString(r.Hex)
		must(err)
		return client.Put(ctx, r.Key, string(value), options)
	case "delete":
		return client.Delete(ctx, r.Key, options)
	case "get_many":
		entries, err := client.GetMany(ctx, r.Keys)
		texts := object{}
		for key, entry := range entries {
			texts[key] = entry.Value
		}
		return texts, err
	case "entries_of":
		return showEntries(client.GetMany(ctx, r.Keys))
	case "put_many":
		values := map[string]string{}
		for _, pair := range r.Pairs {
			value, err := hex.DecodeString(pair[1])
			must(err)
			values[pair[0]] = string(value)
		}
		return nil, client.PutMany(ctx, values, options)
	case "delete_many":
		return client.DeleteMany(ctx, r.Keys, options)
	case "delete_prefix":
		return client.DeletePrefix(ctx, r.Key, options)
	case "put_at_once":
		return atOnce(r.Keys, func(key string) (any, error) { return client.Put(ctx, key, key, nil) }), nil
	case "get_at_once":
		return atOnce(r.Keys, func(key string) (any, error) { return showText(client.Get(ctx, key, nil)) }), nil
	case "put_after_pause":
		fmt.Fprintln(os.Stderr, "paused")
		for isThere := false; !isThere; time.Sleep(10 * time.Millisecond) {
			_, err := os.Stat(r.UntilFile)
			isThere = err == nil
		}
		return client.Put(ctx, r.Key, r.Key, nil)
	case "slips":
		return slips(ctx), nil
	case "follow":
		follow(r)
	case "end_hanging":
		close(mayGoOn)
	case "copy_wait":
		ctx, cancel := context.WithTimeout(ctx, options.Wait)
		defer cancel()
		return nil, live.Wait(ctx)
	case "copy_get":
		return showText(live.Get(r.Key))
	case "copy_entries":
		return showEntries(live.Entries())
	case "copy_state":
		status := live.Status()
		heard.Lock()
		defer heard.Unlock()
		return object{"status": status, "changes": changes, "errors": failures}, nil
	case "copy_close":
		live.Close()
	default:
		panic(r.Call)
	}
	return nil, nil
}

func atOnce(keys []string, call func(key string) (any, error)) []any {
	results := make([]any, len(keys))
	var callers sync.WaitGroup
	for index, key := range keys {
		callers.Add(1)
		go func(index int, key string) {
			defer callers.Done()
			result, err := call(key)
			must(err)
			results[index] = result
		}(index, key)
	}
	callers.Wait()
	return results
}

func slips(ctx context.Context) [][2]string {
	_, hour := client.Put(ctx, "bans/7", "new", &sidecar.Options{TTL: 3600})
	_, day := client.Put(ctx, "bans/7", "new", &sidecar.Options{TTL: 86_400_000})
	_, _, read := client.Get(ctx, "bans/8", &sidecar.Options{Wait: 30})
	_, deletion := client.Delete(ctx, "bans/7", &sidecar.Options{Replicas: "all", Wait: 60_000})
	_, _, outside := live.Get("7")
	return [][2]string{
		{"3600 * time.Second", fmt.Sprint(hour)},
		{"TTL", fmt.Sprint(day)},
		{"30 * time.Second", fmt.Sprint(read)},
		{"Wait", fmt.Sprint(deletion)},
		{"prefix", fmt.Sprint(outside)},
	}
}

func follow(r request) {
	note := func(list *[]any, item any) {
		heard.Lock()
		defer heard.Unlock()
		*list = append(*list, item)
		if r.Throws {
			panic("the application's own bug")
		}
	}

	onError := func(err error) { note(&failures, showError(err)) }
	if r.Logs {
		onError = nil
	}
	onChange := func(key string, entry *sidecar.Entry) {
		note(&changes, []any{key, showEntry(entry)})
		if r.Hangs {
			<-mayGoOn
		}
	}
	live = client.Follow(r.Key, onChange, onError)
}

func showText(entry sidecar.Entry, found bool, err error) (any, error) {
	if !found {
		return nil, err
	}
	return entry.Value, err
}

func showEntry(entry *sidecar.Entry) any {
	if entry == nil {
		return nil
	}
	return object{"hex": hex.EncodeToString([]byte(entry.Value)), "etag": entry.ETag}
}

func showEntries(entries map[string]sidecar.Entry, err error) (any, error) {
	shown := object{}
	for key, entry := range entries {
		shown[key] = showEntry(&entry)
	}
	return shown, err
}

func showError(err error) any {
	var refusal *sidecar.Error
	if errors.As(err, &refusal) {
		return object{"status": refusal.Status, "reason": refusal.Reason}
	}
	return object{"status": 0, "reason": err.Error()}
}

func seconds(count float64) time.Duration { return time.Duration(count * float64(time.Second)) }

func must(err error) {
	if err != nil {
		panic(err)
	}
}
