// A shop with gorilla/sessions. Shop in ../../actors.py describes its pages.
package main

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/gorilla/sessions"

	sidecar "gossip-sidecar/clients/go"
	"gossip-sidecar/clients/go/gorilla"
)

var store *gorilla.Store

func main() {
	var secrets [][]byte
	for _, secret := range strings.Fields(os.Getenv("SECRETS")) {
		secrets = append(secrets, []byte(secret))
	}
	store = gorilla.NewStore(secrets[0], secrets[1:]...)
	store.Sessions.Longest = time.Duration(number(os.Getenv("LONGEST"))) * time.Second
	if age := number(os.Getenv("AGE")); age > 0 {
		store.Options.MaxAge = age
	}

	log.Fatal(http.ListenAndServe(os.Getenv("IP")+":8000", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := page(w, r); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})))
}

func page(w http.ResponseWriter, r *http.Request) error {
	if r.URL.Path == "/count" || r.URL.Path == "/logout-all" {
		return search(w, r)
	}
	if r.FormValue("left") != "" {
		// As when the browser has closed its connection.
		ended, end := context.WithCancel(r.Context())
		end()
		r = r.WithContext(ended)
	}

	if r.Form.Has("middleware") {
		// It uses a session of another store, and passes on a copy of the request.
		if _, err := sessions.NewCookieStore([]byte("secret")).Get(r, "auth"); err != nil {
			return err
		}
		r = r.WithContext(r.Context())
	}

	name := "sid"
	if r.FormValue("as") != "" {
		name = r.FormValue("as")
	}
	session, err := store.Get(r, name)
	if err != nil && r.FormValue("heedless") == "" {
		return err
	}

	// A number, which must keep its type.
	_, isLoggedIn := session.Values["user"].(int64)
	switch {
	case r.URL.Path == "/about":
	case r.URL.Path == "/visit":
		if r.Form.Has("twice") {
			session.Values["cart"] = "first"
			if err := session.Save(r, w); err != nil {
				return err
			}
		}
		session.Values["cart"] = "hat"
		if cart := r.FormValue("cart"); cart != "" {
			session.Values["cart"] = cart
		}
	case r.URL.Path == "/cart":
		if err := awaitGate(r); err != nil {
			return err
		}
	case r.URL.Path == "/login":
		gorilla.MarkLogin(session)
		session.Values["user"] = int64(7)
		for number := 0; number < 10; number++ {
			session.Values[number] = true
		}
		if age := number(r.FormValue("remember")); age > 0 {
			session.Options.MaxAge = age
		}
	case r.URL.Path == "/logout":
		session.Options.MaxAge = -1
	case !isLoggedIn:
		w.WriteHeader(http.StatusUnauthorized)
		return nil
	case r.URL.Path == "/save":
		if err := awaitGate(r); err != nil {
			return err
		}
		session.Values["cart"] = r.FormValue("cart")
	}

	save := session.Save
	if r.Form.Has("all") {
		save = sessions.Save
	}
	if err := save(r, w); err != nil {
		return err
	}
	cart, _ := session.Values["cart"].(string)
	fmt.Fprint(w, cart)
	return nil
}

func search(w http.ResponseWriter, r *http.Request) (err error) {
	isWanted := func(values map[any]any) bool { return values["cart"] == r.FormValue("cart") }

	var count int
	if r.URL.Path == "/count" {
		var found []map[any]any
		found, err = store.Find(isWanted)
		count = len(found)
	} else {
		count, err = store.LogOutAll(isWanted)
	}

	if err == nil {
		fmt.Fprint(w, count)
	}
	return err
}

func awaitGate(r *http.Request) (err error) {
	if gate := r.FormValue("gate"); gate != "" {
		_, _, err = store.Sessions.Client.Get(r.Context(), gate, &sidecar.Options{Wait: time.Minute})
	}
	return err
}

// number is 0 for an empty text.
func number(text string) int {
	value, _ := strconv.Atoi(text)
	return value
}
