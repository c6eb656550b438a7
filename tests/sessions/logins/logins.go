// Sessions without a framework. test_packages.py describes the arguments.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	sidecar "gossip-sidecar/clients/go"
)

func main() {
	ctx := context.Background()
	command, cookies := os.Args[1], append(os.Args[2:], "")
	sessions := sidecar.NewSessions([]byte("secret"))
	session, err := sessions.Load(ctx, cookies[0])
	must(err)

	switch {
	case command == "log-in":
		session, err = sessions.Create(ctx, []byte(`{"user":"ann"}`), time.Hour)
		must(err)
		fmt.Println(session.ID)
	case command == "log-out":
		must(sessions.LogOut(ctx, cookies[0]))
	case command == "log-out-all":
		isWanted := func(data json.RawMessage) bool { return string(data) == `{"user":"ann"}` }
		found, err := sessions.Find(ctx, isWanted)
		must(err)
		count, err := sessions.LogOutAll(ctx, isWanted)
		must(err)
		fmt.Println(len(found), count)
	case session == nil:
		fmt.Println("nobody")
	case command == "user":
		var data struct{ User string }
		must(json.Unmarshal(session.Data, &data))
		fmt.Println(data.User)
	default:
		_, err := sessions.Client.Delete(ctx, cookies[1], nil)
		must(err)
		session.Data = []byte(`{"user":"bob"}`)
		if errors.Is(sessions.Save(ctx, session, time.Hour), sidecar.ErrSessionEnded) {
			fmt.Println("ended")
		}
	}
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}
