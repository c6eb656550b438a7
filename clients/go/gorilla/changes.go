// Tells whether a request has changed its session. One that has not must not overwrite what another request has saved.

package gorilla

import (
	"context"
	"net/http"
	"reflect"

	"github.com/gorilla/sessions"

	sidecar "gossip-sidecar/clients/go"
)

type historyKey struct{ session *sessions.Session }

type history struct {
	loaded     *sidecar.Session
	hasChanged bool
}

// noteLoaded uses the request's context, as gorilla's registry does, since a sessions.Session has no place for this.
func noteLoaded(r *http.Request, session *sessions.Session, loaded *sidecar.Session) {
	*r = *r.WithContext(context.WithValue(r.Context(), historyKey{session}, &history{loaded: loaded}))
}

// hasEverChanged stays true after the first change. A map shows no assignment, and a socket may assign what it has saved before.
func hasEverChanged(r *http.Request, session *sessions.Session, wanted content) bool {
	past, wasLoaded := r.Context().Value(historyKey{session}).(*history)
	if !wasLoaded || past.loaded.ID != session.ID {
		return true
	}

	// gob writes a map in a random order, so the bytes would not show that nothing has changed.
	first, err := decode(past.loaded.Data)
	past.hasChanged = past.hasChanged || err != nil || !reflect.DeepEqual(first, wanted)
	return past.hasChanged
}
