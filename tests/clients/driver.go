// Lets scenarios.py use client.go. Driver in harness.py describes the lines that this reads and writes.
package main

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"os"
	"sync"
	"time"

	"shop/sidecar"
)

type object = map[string]any

type request struct {
	Call, Address, Token, Key, Hex, Replicas string
	Keys                                     []string
	TTL, Wait                                float64
	IfMatch                                  string `json:"if_match"`
	IfAbsent                                 bool   `json:"if_absent"`
	Throws, Logs                             bool
}

var (
	client *sidecar.Client
	live   *sidecar.LiveCopy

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
	ctx := context.Background()
	options := &sidecar.Options{TTL: seconds(r.TTL), Wait: seconds(r.Wait), Replicas: r.Replicas, IfMatch: r.IfMatch, IfAbsent: r.IfAbsent}

	switch r.Call {
	case "default_address":
		return sidecar.DefaultAddress, nil
	case "connect":
		client = sidecar.New(r.Address, r.Token)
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
	case "put_at_once":
		return putAtOnce(ctx, r.Keys), nil
	case "follow":
		follow(r)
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

func putAtOnce(ctx context.Context, keys []string) []string {
	etags := make([]string, len(keys))
	var writers sync.WaitGroup
	for index, key := range keys {
		writers.Add(1)
		go func(index int, key string) {
			defer writers.Done()
			etag, err := client.Put(ctx, key, key, nil)
			must(err)
			etags[index] = etag
		}(index, key)
	}
	writers.Wait()
	return etags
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
	live = client.Follow(r.Key, func(key string, entry *sidecar.Entry) { note(&changes, []any{key, showEntry(entry)}) }, onError)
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
