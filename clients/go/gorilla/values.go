package gorilla

import (
	"bytes"
	"encoding/gob"
	"encoding/json"
	"fmt"
	"unicode/utf8"

	"github.com/gorilla/sessions"
)

// document is a session's data as JSON.
type document struct {
	// Text has the values that are strings, under keys that are strings.
	Text map[string]string `json:"text,omitempty"`
	// Typed has all others in gob, as in gorilla's own stores. From JSON, an int would come back as a float64.
	Typed []byte `json:"typed,omitempty"`
	// MaxAge is there if the session has one of its own, as for a remember-me, so that a later save keeps it.
	MaxAge *int `json:"maxAge,omitempty"`
}

func encode(session *sessions.Session, usualMaxAge int) ([]byte, error) {
	data := document{Text: map[string]string{}}
	if session.Options.MaxAge != usualMaxAge {
		data.MaxAge = &session.Options.MaxAge
	}

	typed := map[any]any{}
	for key, value := range session.Values {
		if isText(key) && isText(value) {
			data.Text[key.(string)] = value.(string)
		} else {
			typed[key] = value
		}
	}

	if len(typed) > 0 {
		var buffer bytes.Buffer
		if err := gob.NewEncoder(&buffer).Encode(typed); err != nil {
			return nil, fmt.Errorf("cannot encode the session's values; does a type lack gob.Register? %w", err)
		}
		data.Typed = buffer.Bytes()
	}
	return json.Marshal(data)
}

func decode(text []byte, session *sessions.Session) error {
	var data document
	if err := json.Unmarshal(text, &data); err != nil {
		return err
	}

	if data.Typed != nil {
		if err := gob.NewDecoder(bytes.NewReader(data.Typed)).Decode(&session.Values); err != nil {
			return fmt.Errorf("cannot decode the session's values: %w", err)
		}
	}
	for key, value := range data.Text {
		session.Values[key] = value
	}
	if data.MaxAge != nil {
		session.Options.MaxAge = *data.MaxAge
	}
	return nil
}

func isText(value any) bool {
	text, isString := value.(string)
	return isString && utf8.ValidString(text)
}
