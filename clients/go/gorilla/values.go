package gorilla

import (
	"bytes"
	"encoding/gob"
	"encoding/json"
	"fmt"
	"unicode/utf8"
)

// content is what is stored of a session.
type content struct {
	// With it, a client cannot pass the id of one session off as that of another.
	name   string
	values map[any]any
	// maxAge is there if the session has one of its own, as for a remember-me, so that a later save keeps it.
	maxAge *int
}

// document is the content as JSON.
type document struct {
	Name string `json:"name"`
	// Text has the values that are strings, under keys that are strings.
	Text map[string]string `json:"text,omitempty"`
	// Typed has all others in gob, as in gorilla's own stores. From JSON, an int would come back as a float64.
	Typed  []byte `json:"typed,omitempty"`
	MaxAge *int   `json:"maxAge,omitempty"`
}

func encode(data content) ([]byte, error) {
	encoded := document{Name: data.name, Text: map[string]string{}, MaxAge: data.maxAge}
	typed := map[any]any{}
	for key, value := range data.values {
		if isText(key) && isText(value) {
			encoded.Text[key.(string)] = value.(string)
		} else {
			typed[key] = value
		}
	}

	if len(typed) > 0 {
		var buffer bytes.Buffer
		if err := gob.NewEncoder(&buffer).Encode(typed); err != nil {
			return nil, fmt.Errorf("cannot encode the session's values; does a type lack gob.Register? %w", err)
		}
		encoded.Typed = buffer.Bytes()
	}
	return json.Marshal(encoded)
}

func decode(text []byte) (content, error) {
	encoded, err := parse(text)
	if err != nil {
		return content{}, err
	}
	return encoded.content()
}

func parse(text []byte) (encoded document, err error) {
	err = json.Unmarshal(text, &encoded)
	return encoded, err
}

// content returns a new copy each time.
func (encoded document) content() (content, error) {
	values := map[any]any{}
	if encoded.Typed != nil {
		if err := gob.NewDecoder(bytes.NewReader(encoded.Typed)).Decode(&values); err != nil {
			return content{}, fmt.Errorf("cannot decode the session's values: %w", err)
		}
	}
	for key, value := range encoded.Text {
		values[key] = value
	}
	return content{name: encoded.Name, values: values, maxAge: encoded.MaxAge}, nil
}

func isText(value any) bool {
	text, isString := value.(string)
	return isString && utf8.ValidString(text)
}
