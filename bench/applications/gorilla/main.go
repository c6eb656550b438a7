// A shop with gorilla/sessions, with the sessions in the map, or in Redis by redistore. ../../shops.py describes its pages.
package main

import (
	"context"
	"errors"
	"io"
	"log"
	"net/http"
	"os"
	"strconv"
	"strings"

	"github.com/boj/redistore"
	"github.com/gomodule/redigo/redis"
	"github.com/gorilla/sessions"

	sidecar "gossip-sidecar/clients/go"
	"gossip-sidecar/clients/go/gorilla"
)

// It has 100 bytes.
const article = `{"number":70000,"name":"Socks of grey wool, in a pack of three pairs","amount":2,"cents":1450},     `

type shop struct {
	store sessions.Store
	get   func(key string) error
	put   func(key, value string) error
}

func inRedis(address string) shop {
	store, err := redistore.NewRediStore(64, "tcp", address, "", []byte("secret"))
	if err != nil {
		log.Fatal(err)
	}

	// By default it refuses sessions above 4 kB, and sends PING before each command.
	store.SetMaxLength(0)
	store.Pool.TestOnBorrow = nil

	do := func(command string, arguments ...any) error {
		connection := store.Pool.Get()
		defer connection.Close()
		_, err := redis.String(connection.Do(command, arguments...))
		return err
	}
	return shop{store, func(key string) error { return do("GET", key) }, func(key, value string) error { return do("SET", key, value) }}
}

func inMap() shop {
	client := sidecar.New("", "")
	get := func(key string) error {
		_, isPresent, err := client.Get(context.Background(), key, nil)
		if err == nil && !isPresent {
			return errors.New("the key is absent")
		}
		return err
	}
	put := func(key, value string) error {
		_, err := client.Put(context.Background(), key, value, nil)
		return err
	}
	return shop{gorilla.NewStore([]byte("secret")), get, put}
}

func (s shop) page(w http.ResponseWriter, r *http.Request, name string, articles int) error {
	session, err := s.store.Get(r, "shop")
	switch {
	case err != nil || name == "anonymous":
		return err
	case name == "login":
		gorilla.MarkLogin(session) // With any store, this asks for a new id.
		session.Values = map[any]any{"user": 17, "views": 0, "cart": strings.Repeat(article, articles)}
		return session.Save(r, w)
	case session.Values["user"] == nil:
		return errors.New("nobody is logged in")
	case name == "save":
		session.Values["views"] = session.Values["views"].(int) + 1
		return session.Save(r, w)
	}
	return nil
}

func (s shop) callClient(name string, articles, calls int) (err error) {
	value := strings.Repeat(article, articles)
	for ; calls > 0 && err == nil; calls-- {
		if name == "put" {
			err = s.put("cart", value)
		} else {
			err = s.get("cart")
		}
	}
	return err
}

func (s shop) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	name, numbers, _ := strings.Cut(r.URL.Path[1:], "/")
	articles, calls, isForClient := strings.Cut(numbers, "/")

	var err error
	if isForClient {
		err = s.callClient(name, number(articles), number(calls))
	} else {
		err = s.page(w, r, name, number(articles))
	}

	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	_, _ = io.WriteString(w, "done")
}

func number(digits string) int {
	value, err := strconv.Atoi(digits)
	if err != nil {
		panic(err)
	}
	return value
}

func main() {
	handler := inMap()
	if address := os.Getenv("REDIS"); address != "" {
		handler = inRedis(address)
	}
	log.Fatal(http.ListenAndServe("127.0.0.1:"+os.Getenv("PORT"), handler))
}
