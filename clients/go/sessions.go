package sidecar

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"
)

const (
	day        = 24 * time.Hour
	longestTTL = 366 * day
	// Beside a dead pod, each login and save takes this long.
	writeWait = time.Second
	// Unchanged data is written again only once its expiry would move by this much, or by a tenth of its age.
	renewalStep = time.Minute

	// In hexadecimal digits.
	randomDigits    = 32
	signatureDigits = 8
	// In characters of base64, for 132 bits.
	hashLength = 22
)

// ErrSessionEnded says that a session was logged out, or has expired, since it was loaded.
var ErrSessionEnded = errors.New("the session was logged out, or has expired")

// Sessions keeps sessions whose logouts stick, for any framework. docs/internals/SESSIONS.md gives the reason for each step.
//
// A session is two keys, and exists while both do:
//
//	sessions/HASH      the marker, which is empty. Only the login writes it, so no later save can beat its deletion.
//	sessions/HASH/d    the data, as JSON. Each save rewrites it, and so renews its TTL.
//
// A session's age is how long it lasts without a save. Change the fields only before the first call.
type Sessions struct {
	Client *Client
	Prefix string
	// Longest is how long a session lasts with any number of saves. Zero stands for twice its first age, and at least a day.
	Longest time.Duration

	secrets *[][]byte // Behind a pointer, so that printing does not show them.
}

// Session is what Create and Load return. Its ID is the cookie's value.
type Session struct {
	ID   string
	Data json.RawMessage

	// What was loaded or saved last.
	stored    string
	expiresAt time.Time
}

// NewSessions signs ids with the first secret, and accepts those of the others too. It panics if a secret is empty.
func NewSessions(secret []byte, formerSecrets ...[]byte) *Sessions {
	secrets := append([][]byte{secret}, formerSecrets...)
	for _, secret := range secrets {
		if len(secret) == 0 {
			panic("the secret of the sessions is empty")
		}
	}
	return &Sessions{Client: New("", ""), Prefix: "sessions/", secrets: &secrets}
}

// Create logs in.
func (s *Sessions) Create(ctx context.Context, data json.RawMessage, age time.Duration) (*Session, error) {
	if err := s.check(age); err != nil {
		return nil, err
	}
	random := make([]byte, randomDigits/2)
	if _, err := rand.Read(random); err != nil {
		return nil, err
	}
	session := &Session{ID: signed(hex.EncodeToString(random), (*s.secrets)[0]), Data: data}

	life := s.Longest
	if life == 0 {
		life = 2 * atMost(age, longestTTL)
		if life < day {
			life = day
		}
	}
	marker, _ := s.keys(session.ID)
	if _, err := s.Client.Put(ctx, marker, "", &Options{TTL: atMost(life, longestTTL)}); err != nil {
		return nil, explainFullMap(err)
	}

	// A pod that confirms the data also has the marker, since that is an earlier write of this pod.
	if err := s.writeData(ctx, session.ID, string(data), age, ""); err != nil {
		if StatusOf(err) != 0 {
			_, _ = s.Client.Delete(ctx, marker, nil) // It would only take room.
		}
		return nil, err
	}

	session.stored, session.expiresAt = string(data), time.Now().Add(age)
	return session, nil
}

// Load returns nil if the id is unknown, logged out or expired.
func (s *Sessions) Load(ctx context.Context, id string) (*Session, error) {
	if !s.isSigned(id) {
		return nil, nil
	}

	data, err := s.dataEntry(ctx, id)
	if data == nil {
		return nil, err
	}
	return &Session{ID: id, Data: json.RawMessage(data.Value), stored: data.Value, expiresAt: time.Now().Add(data.TTL)}, nil
}

// Save writes the session's data, and renews its age. It fails with ErrSessionEnded if the session is gone.
func (s *Sessions) Save(ctx context.Context, session *Session, age time.Duration) error {
	if err := s.check(age); err != nil {
		return err
	}

	var err error
	switch {
	case session.stored != string(session.Data):
		err = s.writeData(ctx, session.ID, string(session.Data), age, "*")
	case (age - time.Until(session.expiresAt)).Abs() < atMost(age/10, renewalStep):
		return nil
	default:
		err = s.renew(ctx, session.ID, age)
	}
	if bear(http.StatusPreconditionFailed, err) != nil {
		return err
	}

	// The write may have beaten the deletion of the data by a logout on another pod.
	present, err := s.dataEntry(ctx, session.ID)
	if err != nil {
		return err
	}
	if present != nil {
		session.stored, session.expiresAt = string(session.Data), time.Now().Add(age)
		return nil
	}

	_, dataKey := s.keys(session.ID)
	if _, err := s.Client.Delete(ctx, dataKey, &Options{IfMatch: "*"}); bear(http.StatusPreconditionFailed, err) != nil {
		return err
	}
	return ErrSessionEnded
}

// LogOut returns once no ready pod accepts the id, also if this pod does not know it. If it fails, keep the cookie, and repeat it.
func (s *Sessions) LogOut(ctx context.Context, id string) error {
	marker, dataKey := s.keys(id)
	_, isKnown, err := s.Client.Get(ctx, marker, nil)
	if err != nil || (!isKnown && !s.isSigned(id)) {
		return err
	}

	// A pod that is cut off may have the session, and a busy map forgets the deletion of an absent key.
	if !isKnown {
		if _, err := s.Client.Put(ctx, marker, "ended", &Options{TTL: longestTTL}); bear(http.StatusInsufficientStorage, err) != nil {
			return err
		}
	}
	_, err = s.Client.DeleteMany(ctx, []string{marker, dataKey}, &Options{Replicas: "ready"})
	return err
}

// Retire ends a loaded session without waiting for other pods, as when a login replaces it. It returns whether it was still there.
func (s *Sessions) Retire(ctx context.Context, id string) (found bool, err error) {
	marker, dataKey := s.keys(id)
	count, err := s.Client.DeleteMany(ctx, []string{marker, dataKey}, nil)
	return count > 0, err
}

// check finds a number that was meant as seconds, which Go takes for nanoseconds.
func (s *Sessions) check(age time.Duration) error {
	if age < time.Second {
		return fmt.Errorf("the age of the session is only %v: give it a unit, as in 3600 * time.Second", age)
	}
	if s.Longest != 0 && (s.Longest < time.Second || s.Longest > longestTTL) {
		return fmt.Errorf("the Longest of the sessions is %v, and must be between a second and 366 days", s.Longest)
	}
	return nil
}

// dataEntry returns nil unless the session exists.
func (s *Sessions) dataEntry(ctx context.Context, id string) (*Entry, error) {
	markerKey, dataKey := s.keys(id)
	found, err := s.Client.GetMany(ctx, []string{markerKey, dataKey})
	marker, hasMarkerKey := found[markerKey]
	data, hasData := found[dataKey]
	if hasMarker := hasMarkerKey && marker.Value == ""; !hasMarker || !hasData {
		return nil, err
	}
	return &data, nil
}

// renew keeps what another request has saved.
func (s *Sessions) renew(ctx context.Context, id string, age time.Duration) error {
	present, err := s.dataEntry(ctx, id)
	if present == nil {
		return err
	}
	return s.writeData(ctx, id, present.Value, age, present.ETag)
}

// writeData bears a 504: the write is kept, and a pod that is out of reach is no reason to fail the request.
func (s *Sessions) writeData(ctx context.Context, id, text string, age time.Duration, ifMatch string) error {
	_, dataKey := s.keys(id)
	options := &Options{TTL: atMost(age, longestTTL), IfMatch: ifMatch, Replicas: "ready", Wait: writeWait}
	_, err := s.Client.Put(ctx, dataKey, text, options)
	return explainFullMap(bear(http.StatusGatewayTimeout, err))
}

// keys uses a hash, since the status page and the logs show keys.
func (s *Sessions) keys(id string) (marker, data string) {
	digest := sha256.Sum256([]byte(id))
	marker = s.Prefix + base64.URLEncoding.EncodeToString(digest[:])[:hashLength]
	return marker, marker + "/d"
}

func (s *Sessions) isSigned(id string) bool {
	for _, secret := range *s.secrets {
		if len(id) > randomDigits && hmac.Equal([]byte(id), []byte(signed(id[:randomDigits], secret))) {
			return true
		}
	}
	return false
}

func signed(randomPart string, secret []byte) string {
	mac := hmac.New(sha256.New, secret)
	mac.Write([]byte("session id " + randomPart))
	return randomPart + hex.EncodeToString(mac.Sum(nil))[:signatureDigits]
}

func atMost(d, limit time.Duration) time.Duration {
	if d > limit {
		return limit
	}
	return d
}

// bear returns any error but a response with this status.
func bear(status int, err error) error {
	if StatusOf(err) == status {
		return nil
	}
	return err
}

func explainFullMap(err error) error {
	if StatusOf(err) != http.StatusInsufficientStorage {
		return err
	}
	return fmt.Errorf("there is no room for this session, so let sessions end sooner or enlarge the map: %w", err)
}
