// How a session lies in the map: its keys, their values, and how long each lasts.
//
//	sessions/HASH      the lease, which is empty. A logout deletes it, and a save that may not know of that leaves it alone.
//	sessions/HASH/d    the data, as JSON. Each save rewrites it, and so renews its TTL.
//	sessions/new/HASH  a new visitor's idle timeout in seconds, a space, and the data. It is empty once the cookie has returned.
//
// An ordinary session exists while the first two keys do. A new visitor has only the third.

package sidecar

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

const (
	day               = 24 * time.Hour
	longestTTL        = 366 * day
	longestVisitorTTL = 30 * time.Minute
	// A lease lasts for this many idle timeouts, and is renewed once it has less than one left.
	leaseIdleTimeouts = 1.25

	// In characters of base64, for 132 bits.
	hashLength = 22
)

type sessionKeys struct{ lease, data, visitor string }

func (k sessionKeys) all() []string {
	return []string{k.lease, k.data, k.visitor}
}

// withoutData shows whether a session was logged out. The data may be large.
func (k sessionKeys) withoutData() []string {
	return []string{k.lease, k.visitor}
}

// content is a session's data as text, and how long the session lasts from now without a save.
type content struct {
	text string
	age  time.Duration
}

// absentKey is one that nobody writes.
func (s *Sessions) absentKey() string {
	return s.Prefix + "catch-up"
}

// keysOfID uses a hash, since the status page and the logs show keys.
func (s *Sessions) keysOfID(id string) sessionKeys {
	digest := sha256.Sum256([]byte(id))
	return s.keysOfHash(base64.URLEncoding.EncodeToString(digest[:])[:hashLength])
}

func (s *Sessions) keysOfHash(hash string) sessionKeys {
	return sessionKeys{s.Prefix + hash, s.Prefix + hash + "/d", s.Prefix + "new/" + hash}
}

func (s *Sessions) sessionsIn(found map[string]Entry) map[sessionKeys]*content {
	sessions := map[sessionKeys]*content{}
	for key := range found {
		if len(key) < hashLength {
			continue
		}

		// Each session has a key that ends with its hash. The end of any other key leads to no session.
		keys := s.keysOfHash(key[len(key)-hashLength:])
		if session := sessionIn(found, keys); session != nil {
			sessions[keys] = session
		}
	}
	return sessions
}

func (s *Sessions) leaseTTL(age time.Duration) time.Duration {
	if s.Longest != 0 {
		return s.Longest
	}

	// No lease is renewed beside a dead node, so even that of a short session lasts a day.
	return atMost(time.Duration(math.Max(leaseIdleTimeouts*float64(age), float64(day))), longestTTL)
}

func (s *Sessions) visitorTTL(age time.Duration) time.Duration {
	return atMost(atMost(age, s.leaseTTL(age)), longestVisitorTTL)
}

func sessionIn(found map[string]Entry, keys sessionKeys) *content {
	if data, hasData := found[keys.data]; hasLease(found, keys) && hasData {
		return &content{data.Value, data.TTL}
	}
	return visitorIn(found, keys)
}

func hasLease(found map[string]Entry, keys sessionKeys) bool {
	lease, isPresent := found[keys.lease]
	return isPresent && lease.Value == ""
}

func visitorIn(found map[string]Entry, keys sessionKeys) *content {
	digits, text, _ := strings.Cut(found[keys.visitor].Value, " ")
	seconds, err := strconv.Atoi(digits)
	if err != nil {
		return nil
	}
	return &content{text, time.Duration(seconds) * time.Second}
}

// keysToDelete leaves out a third key that is absent, as in most sessions, since the deletion of an absent key takes room.
func keysToDelete(found map[string]Entry, keys sessionKeys) []string {
	if _, hasVisitorKey := found[keys.visitor]; hasVisitorKey {
		return keys.all()
	}
	return []string{keys.lease, keys.data}
}

func visitorValue(visitor content) string {
	return fmt.Sprintf("%.0f %s", math.Ceil(visitor.age.Seconds()), visitor.text)
}

func atMost(d, limit time.Duration) time.Duration {
	if d > limit {
		return limit
	}
	return d
}
