// Tells whether a request has changed its session. One that has not must not overwrite what another request has saved.

package gorilla

import (
	"net/http"
	"reflect"

	"github.com/gorilla/sessions"

	sidecar "gossip-sidecar/clients/go"
)

type history struct {
	loaded     *sidecar.Session
	encoded    document
	hasChanged bool
}

// histories has a *history for each *sessions.Session that was loaded, since a session has no place for that.
//
// They are the values of a session in gorilla's registry, which all copies of a request share. A context would not do: the registry
// loads with the first copy that it has seen, and a handler saves with its own.
func histories(r *http.Request) map[any]any {
	holder, _ := sessions.GetRegistry(r).Get(unsavedStore{}, "gossip-sidecar-histories") // Only an invalid name fails.
	return holder.Values
}

// unsavedStore has sessions that end with their request.
type unsavedStore struct{}

func (s unsavedStore) Get(r *http.Request, name string) (*sessions.Session, error) {
	return s.New(r, name)
}

func (s unsavedStore) New(_ *http.Request, name string) (*sessions.Session, error) {
	return sessions.NewSession(s, name), nil
}

func (unsavedStore) Save(*http.Request, http.ResponseWriter, *sessions.Session) error {
	return nil
}

func noteLoaded(r *http.Request, session *sessions.Session, loaded *sidecar.Session, encoded document) {
	histories(r)[session] = &history{loaded: loaded, encoded: encoded}
}

// loadedIfUnchanged stays nil after the first change. A map shows no assignment, and a socket may assign what it has saved before.
func loadedIfUnchanged(r *http.Request, session *sessions.Session, wanted content) *sidecar.Session {
	past, wasLoaded := histories(r)[session].(*history)
	if !wasLoaded || past.loaded.ID != session.ID {
		return nil
	}

	// gob writes a map in a random order, so the bytes would not show that nothing has changed.
	first, err := past.encoded.content()
	past.hasChanged = past.hasChanged || err != nil || !reflect.DeepEqual(first, wanted)
	if past.hasChanged {
		return nil
	}
	return past.loaded
}
