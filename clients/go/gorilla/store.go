// Package gorilla has a Store for github.com/gorilla/sessions whose logouts stick.
//
// To log out, set the session's Options.MaxAge to -1, and save it. To log in, call MarkLogin, set the values, and save it.
package gorilla

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"time"

	"github.com/gorilla/sessions"

	sidecar "gossip-sidecar/clients/go"
)

// In seconds, as in the stores that come with gorilla/sessions.
const defaultMaxAge = 30 * 24 * 3600

var errNotLoaded = errors.New(`the session has an ID but was not loaded: check the error of Get, and leave the ID to MarkLogin`)

// The store does not use the request's context, which ends when the browser leaves. A logout must go on even then.
var uncancelled = context.Background()

// Store implements sessions.Store. Change its fields only before the first request.
type Store struct {
	// Options are the defaults for each session's cookie. Over plain HTTP, set Secure to false.
	Options *sessions.Options
	// Age is the idle timeout of a session whose cookie has no MaxAge, since a server cannot see the browser close.
	Age time.Duration
	// Sessions has the client, the prefix and the absolute timeout.
	Sessions *sidecar.Sessions
}

// NewStore signs ids with the first secret, and accepts those of the others too.
func NewStore(secret []byte, formerSecrets ...[]byte) *Store {
	return &Store{
		Options:  &sessions.Options{Path: "/", MaxAge: defaultMaxAge, Secure: true, HttpOnly: true, SameSite: http.SameSiteLaxMode},
		Age:      24 * time.Hour,
		Sessions: sidecar.NewSessions(secret, formerSecrets...),
	}
}

// MarkLogin says that the next Save is a login. That gives the session a new id, and never takes it for a crawler's.
func MarkLogin(session *sessions.Session) {
	session.ID, session.IsNew = "", false
}

// Find returns the values of each wanted session that this pod has. It reads all sessions under the prefix, of any application.
func (s *Store) Find(isWanted func(values map[any]any) bool) ([]map[any]any, error) {
	found, err := s.Sessions.Find(uncancelled, byValues(isWanted))

	var wanted []map[any]any
	for _, text := range found {
		data, _ := decode(text) // byValues has decoded it before.
		wanted = append(wanted, data.values)
	}
	return wanted, err
}

// LogOutAll logs out each wanted session that any ready pod has, and returns their number. If it fails, repeat it.
func (s *Store) LogOutAll(isWanted func(values map[any]any) bool) (count int, err error) {
	return s.Sessions.LogOutAll(uncancelled, byValues(isWanted))
}

// byValues skips data that cannot be decoded, which logs nobody in.
func byValues(isWanted func(values map[any]any) bool) func(json.RawMessage) bool {
	return func(text json.RawMessage) bool {
		data, err := decode(text)
		return err == nil && isWanted(data.values)
	}
}

// Get returns the request's session, which it loads only once. An error does not mean that nobody is logged in.
func (s *Store) Get(r *http.Request, name string) (*sessions.Session, error) {
	return sessions.GetRegistry(r).Get(s, name)
}

// New is like Get, but loads the session again.
func (s *Store) New(r *http.Request, name string) (*sessions.Session, error) {
	session := sessions.NewSession(s, name)
	options := *s.Options
	session.Options, session.IsNew = &options, true

	id := cookieID(r, name)
	loaded, err := s.Sessions.Load(uncancelled, id)
	if err != nil {
		session.ID = id // This keeps Save from replacing the cookie.
		return session, err
	}
	if loaded == nil {
		return session, nil
	}

	// As in gorilla's own stores, data that cannot be decoded is an error, and the next Save starts anew.
	encoded, err := parse(loaded.Data)
	if err != nil {
		return session, err
	}
	data, err := encoded.content()
	if err != nil || data.name != name {
		return session, err
	}

	session.ID, session.IsNew, session.Values = id, false, data.values
	if data.maxAge != nil {
		session.Options.MaxAge = *data.maxAge
	}
	noteLoaded(r, session, loaded, encoded)
	return session, nil
}

// Save stores the session or logs it out, and only then sets its cookie. A new session is stored once it has values, and
// has no ID until then. Save fails with sidecar.ErrSessionEnded if another request has logged the session out.
func (s *Store) Save(r *http.Request, w http.ResponseWriter, session *sessions.Session) error {
	var err error
	switch {
	case session.Options.MaxAge < 0:
		err = s.logOut(r, session)
	case session.ID == "" && session.IsNew && len(session.Values) == 0:
		return nil
	case session.ID == "":
		err = s.create(r, session)
	case session.IsNew:
		err = errNotLoaded
	default:
		err = s.save(r, session)
	}

	if err == nil {
		http.SetCookie(w, sessions.NewCookie(session.Name(), session.ID, session.Options))
	}
	return err
}

func (s *Store) logOut(r *http.Request, session *sessions.Session) error {
	// The session lacks the cookie's id if this pod does not know it, and has another if the request has created it.
	for id := range map[string]bool{cookieID(r, session.Name()): true, session.ID: true} {
		if id == "" {
			continue
		}
		if err := s.Sessions.LogOut(uncancelled, id); err != nil {
			return err
		}
	}

	session.ID, session.IsNew, session.Values = "", true, map[any]any{}
	return nil
}

func (s *Store) create(r *http.Request, session *sessions.Session) error {
	data, err := encode(s.contentOf(session))
	if err != nil {
		return err
	}
	if formerID := cookieID(r, session.Name()); !session.IsNew && formerID != "" {
		if _, err := s.Sessions.Retire(uncancelled, formerID); err != nil {
			return err
		}
	}

	create := s.Sessions.Create
	if session.IsNew && (r.Method == http.MethodGet || r.Method == http.MethodHead) {
		create = s.Sessions.CreateVisitor
	}
	created, err := create(uncancelled, data, s.ageOf(session))
	if err == nil {
		session.ID, session.IsNew = created.ID, false
	}
	return err
}

func (s *Store) save(r *http.Request, session *sessions.Session) error {
	wanted := s.contentOf(session)
	if unchanged := loadedIfUnchanged(r, session, wanted); unchanged != nil {
		return s.Sessions.Save(uncancelled, unchanged, s.ageOf(session))
	}

	data, err := encode(wanted)
	if err != nil {
		return err
	}
	return s.Sessions.Save(uncancelled, &sidecar.Session{ID: session.ID, Data: data}, s.ageOf(session))
}

func (s *Store) contentOf(session *sessions.Session) content {
	data := content{name: session.Name(), values: session.Values}
	if session.Options.MaxAge != s.Options.MaxAge {
		data.maxAge = &session.Options.MaxAge
	}
	return data
}

func cookieID(r *http.Request, name string) string {
	if cookie, err := r.Cookie(name); err == nil {
		return cookie.Value
	}
	return ""
}

func (s *Store) ageOf(session *sessions.Session) time.Duration {
	if session.Options.MaxAge == 0 {
		return s.Age
	}
	return time.Duration(session.Options.MaxAge) * time.Second
}
