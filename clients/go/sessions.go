package sidecar

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"
)

const (
	// Beside a dead pod, each login and save takes this long.
	writeWait = time.Second
	// Unchanged data is written again only once its expiry would move by this much, or by a tenth of the idle timeout.
	renewalStep = time.Minute
	// A logout usually takes two deletions, and one more each time that another pod's write crosses it.
	maxDeletions = 8
	// The sidecar limits the length of a request that names several keys.
	keysPerDeletion = 200

	// In hexadecimal digits.
	randomDigits    = 32
	signatureDigits = 8
)

// ErrSessionEnded says that a session was logged out, or has expired, since it was loaded.
var ErrSessionEnded = errors.New("the session was logged out, or has expired")

// Sessions keeps sessions whose logouts stick, for any framework.
//
// This file has the steps, and session_layout.go the keys. docs/internals/SESSIONS.md gives the reason for each step.
//
// A session's age is its idle timeout: how long it lasts without a save. Change the fields only before the first call.
type Sessions struct {
	Client *Client
	Prefix string
	// Longest is the absolute timeout: how long a session lasts with any number of saves. Zero stands for none.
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
	return s.create(ctx, data, age, false)
}

// CreateVisitor is for somebody who is not logged in, and may be a crawler. That session ends unless it is loaded within 30 minutes.
func (s *Sessions) CreateVisitor(ctx context.Context, data json.RawMessage, age time.Duration) (*Session, error) {
	return s.create(ctx, data, age, true)
}

func (s *Sessions) create(ctx context.Context, data json.RawMessage, age time.Duration, isVisitor bool) (*Session, error) {
	if err := s.check(age); err != nil {
		return nil, err
	}
	random := make([]byte, randomDigits/2)
	_, err := rand.Read(random)
	if err != nil {
		return nil, err
	}

	id := signed(hex.EncodeToString(random), (*s.secrets)[0])
	keys, wanted := s.keysOfID(id), content{string(data), atMost(age, longestTTL)}
	if isVisitor {
		err = s.writeVisitor(ctx, keys, wanted, "")
	} else {
		err = s.writeLogin(ctx, keys, wanted)
	}
	if err != nil {
		return nil, err
	}
	return storedNow(id, wanted), nil
}

// Load returns nil if the id is unknown, logged out or expired. A new visitor's session becomes an ordinary one.
func (s *Sessions) Load(ctx context.Context, id string) (*Session, error) {
	if !s.isSigned(id) {
		return nil, nil
	}

	keys := s.keysOfID(id)
	found, err := s.Client.GetMany(ctx, keys.all())
	if visitor := visitorIn(found, keys); visitor != nil {
		// In a full map the visitor stays new.
		if err := tolerate(s.makeOrdinary(keys, *visitor), http.StatusInsufficientStorage); err != nil {
			return nil, err
		}
		found, err = s.Client.GetMany(ctx, keys.all())
	}

	loaded := sessionIn(found, keys)
	if loaded == nil {
		return nil, err
	}
	return storedNow(id, *loaded), nil
}

// Save writes the session's data if it has changed, and restarts its idle timeout. It fails with ErrSessionEnded if the session is gone.
func (s *Sessions) Save(ctx context.Context, session *Session, age time.Duration) error {
	if err := s.check(age); err != nil {
		return err
	}

	wanted := content{string(session.Data), atMost(age, longestTTL)}
	isChanged := session.stored != wanted.text
	keys := s.keysOfID(session.ID)
	if !isChanged && (wanted.age-time.Until(session.expiresAt)).Abs() < atMost(age/10, renewalStep) {
		// The caller may send the cookie again, which would replace that of a login since.
		found, err := s.Client.GetMany(ctx, keys.all())
		if err == nil && sessionIn(found, keys) == nil {
			return ErrSessionEnded
		}
		return err
	}

	isWritten, err := s.writeData(ctx, keys, wanted, isChanged)
	if tolerate(err, http.StatusPreconditionFailed) != nil {
		return err
	}

	names := keys.all()
	if isWritten {
		names = keys.withoutData()
	}
	found, err := s.Client.GetMany(ctx, names)
	_, hasData := found[keys.data]

	switch {
	case err != nil:
		return err
	case hasLease(found, keys) && (isWritten || hasData):
		err = s.renewLeaseIfDue(ctx, keys, found[keys.lease], wanted.age)
	case visitorIn(found, keys) == nil:
		// The write may have beaten the deletion of the data by a logout on another pod.
		if _, err := s.Client.Delete(ctx, keys.data, &Options{IfMatch: "*"}); tolerate(err, http.StatusPreconditionFailed) != nil {
			return err
		}
		return ErrSessionEnded
	case isChanged:
		err = tolerate(s.writeVisitor(ctx, keys, wanted, found[keys.visitor].ETag), http.StatusPreconditionFailed)
	}

	if err == nil {
		*session = *storedNow(session.ID, wanted)
	}
	return err
}

// LogOut returns once no ready pod accepts the id, also if this pod does not know it. If it fails, keep the cookie, and repeat it.
func (s *Sessions) LogOut(ctx context.Context, id string) error {
	keys := s.keysOfID(id)
	found, err := s.Client.GetMany(ctx, keys.withoutData())
	if len(found) > 0 {
		return s.deleteUntilGone(ctx, keysToDelete(found, keys))
	}
	if err != nil || !s.isSigned(id) {
		return err
	}

	// A pod that is cut off may have the session, and a busy map forgets the deletion of an absent key.
	if _, err := s.Client.Put(ctx, keys.lease, "ended", &Options{TTL: longestTTL}); tolerate(err, http.StatusInsufficientStorage) != nil {
		return err
	}
	return s.deleteUntilGone(ctx, keys.all())
}

// Retire ends a loaded session without waiting for other pods, as when a login replaces it. It returns whether it was still there.
func (s *Sessions) Retire(ctx context.Context, id string) (found bool, err error) {
	keys := s.keysOfID(id)
	entries, err := s.Client.GetMany(ctx, keys.all())
	if err != nil {
		return false, err
	}

	var present []string
	for key := range entries {
		present = append(present, key)
	}
	count, err := s.Client.DeleteMany(ctx, present, nil)
	return count > 0 && sessionIn(entries, keys) != nil, err
}

// Find returns the data of each wanted session that this pod has. It reads all sessions under the prefix, of any application.
func (s *Sessions) Find(ctx context.Context, isWanted func(data json.RawMessage) bool) ([]json.RawMessage, error) {
	found, err := s.Client.Entries(ctx, s.Prefix)
	if err != nil {
		return nil, err
	}

	var wanted []json.RawMessage
	for _, data := range s.wantedIn(found, isWanted) {
		wanted = append(wanted, data)
	}
	return wanted, nil
}

// LogOutAll logs out each wanted session that any ready pod has, and returns their number. If it fails, repeat it.
func (s *Sessions) LogOutAll(ctx context.Context, isWanted func(data json.RawMessage) bool) (count int, err error) {
	catchUpErr := s.catchUp(ctx, "ready", 0)

	// Beside a dead pod, the sessions still end on the pods that answer.
	if count, err = s.logOutKnown(ctx, isWanted); err != nil {
		return 0, err
	}
	return count, catchUpErr
}

func (s *Sessions) logOutKnown(ctx context.Context, isWanted func(data json.RawMessage) bool) (count int, err error) {
	found, err := s.Client.Entries(ctx, s.Prefix)
	if err != nil {
		return 0, err
	}
	wanted := s.wantedIn(found, isWanted)

	var names []string
	for keys := range wanted {
		names = append(names, keysToDelete(found, keys)...)
	}
	for ; len(names) > keysPerDeletion; names = names[keysPerDeletion:] {
		if err := s.deleteUntilGone(ctx, names[:keysPerDeletion]); err != nil {
			return 0, err
		}
	}
	return len(wanted), s.deleteUntilGone(ctx, names)
}

func (s *Sessions) wantedIn(found map[string]Entry, isWanted func(data json.RawMessage) bool) map[sessionKeys]json.RawMessage {
	wanted := map[sessionKeys]json.RawMessage{}
	for keys, session := range s.sessionsIn(found) {
		if data := json.RawMessage(session.text); isWanted(data) {
			wanted[keys] = data
		}
	}
	return wanted
}

func (s *Sessions) writeLogin(ctx context.Context, keys sessionKeys, login content) error {
	if _, err := s.Client.Put(ctx, keys.lease, "", &Options{TTL: s.leaseTTL(login.age)}); err != nil {
		return explainFullMap(err)
	}

	// A pod that confirms the data also has the lease, since that is an earlier write of this pod.
	err := s.write(ctx, keys.data, login.text, login.age, "")
	if StatusOf(err) != 0 {
		_, _ = s.Client.Delete(ctx, keys.lease, nil) // It would only take room.
	}
	return err
}

func (s *Sessions) writeVisitor(ctx context.Context, keys sessionKeys, visitor content, ifMatch string) error {
	return s.write(ctx, keys.visitor, visitorValue(visitor), s.visitorTTL(visitor.age), ifMatch)
}

// makeOrdinary may run in several requests at once, on several pods, while another one saves or logs out.
func (s *Sessions) makeOrdinary(keys sessionKeys, visitor content) error {
	// The caller cannot cancel this, since only the last step finds out whether the first ones have undone a logout.
	ctx := context.Background()

	// The lease comes first. If only the data fitted into a full map, it would later hide what the visitor has saved since.
	leaseTTL := s.leaseTTL(visitor.age)
	if _, err := s.Client.Put(ctx, keys.lease, "", &Options{TTL: leaseTTL}); err != nil {
		return err
	}
	_, err := s.Client.Put(ctx, keys.data, visitor.text, &Options{TTL: visitor.age, IfAbsent: true})
	if tolerate(err, http.StatusPreconditionFailed) != nil {
		return err
	}

	// This request must not save before all pods have the data, or one of them could copy the first data over that save.
	if err := s.write(ctx, keys.lease, "", leaseTTL, ""); err != nil {
		return err
	}

	// The key is emptied and not deleted, so its absence means that the session has ended. The writes above have then undone that.
	_, err = s.Client.Put(ctx, keys.visitor, "", &Options{TTL: s.visitorTTL(visitor.age), IfMatch: "*"})
	if StatusOf(err) == http.StatusPreconditionFailed {
		_, err = s.Client.DeleteMany(ctx, []string{keys.lease, keys.data}, nil)
	}
	return err
}

func (s *Sessions) writeData(ctx context.Context, keys sessionKeys, data content, isChanged bool) (isWritten bool, err error) {
	wanted := Entry{Value: data.text, ETag: "*"}
	if !isChanged {
		// A mere renewal keeps what another request has saved.
		var isPresent bool
		if wanted, isPresent, err = s.Client.Get(ctx, keys.data, nil); !isPresent {
			return false, err
		}
	}

	err = s.write(ctx, keys.data, wanted.Value, data.age, wanted.ETag)
	return err == nil, err
}

func (s *Sessions) renewLeaseIfDue(ctx context.Context, keys sessionKeys, lease Entry, age time.Duration) error {
	if s.Longest != 0 || lease.TTL >= age {
		return nil
	}

	// A logout that any pod knows of arrives first, and fails the precondition. After a failure, a later save tries again.
	err := s.catchUp(ctx, "all", writeWait)
	if err == nil {
		_, err = s.Client.Put(ctx, keys.lease, "", &Options{TTL: s.leaseTTL(age), IfMatch: lease.ETag})
	}
	return tolerate(err, http.StatusPreconditionFailed, http.StatusGatewayTimeout, http.StatusInsufficientStorage)
}

// deleteUntilGone repeats, since a write on another pod can cross a deletion, and win. The next deletion fetches that write, and counts it.
func (s *Sessions) deleteUntilGone(ctx context.Context, names []string) error {
	for attempt := 0; attempt < maxDeletions; attempt++ {
		if count, err := s.Client.DeleteMany(ctx, names, &Options{Replicas: "ready"}); err != nil || count == 0 {
			return err
		}
	}
	reason := fmt.Sprintf("the session was still being written after %d deletions, so repeat the logout", maxDeletions)
	return &Error{Status: http.StatusGatewayTimeout, Reason: reason}
}

// catchUp returns once this pod has all that the others had, and they all that it has. Only deleting an absent key waits for both.
func (s *Sessions) catchUp(ctx context.Context, replicas string, wait time.Duration) error {
	_, err := s.Client.Delete(ctx, s.absentKey(), &Options{Replicas: replicas, Wait: wait})
	return err
}

// write tolerates a 504: the write is kept, and a pod that is out of reach is no reason to fail the request.
func (s *Sessions) write(ctx context.Context, key, value string, ttl time.Duration, ifMatch string) error {
	_, err := s.Client.Put(ctx, key, value, &Options{TTL: ttl, IfMatch: ifMatch, Replicas: "ready", Wait: writeWait})
	return explainFullMap(tolerate(err, http.StatusGatewayTimeout))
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

func storedNow(id string, stored content) *Session {
	return &Session{ID: id, Data: json.RawMessage(stored.text), stored: stored.text, expiresAt: time.Now().Add(stored.age)}
}

// tolerate returns any error but a response with one of these statuses.
func tolerate(err error, statuses ...int) error {
	for _, status := range statuses {
		if StatusOf(err) == status {
			return nil
		}
	}
	return err
}

func explainFullMap(err error) error {
	if StatusOf(err) != http.StatusInsufficientStorage {
		return err
	}
	return fmt.Errorf("there is no room for this session, so let sessions end sooner or enlarge the map: %w", err)
}
