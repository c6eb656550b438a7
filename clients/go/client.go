// Package sidecar is a client for Gossip Sidecar. It needs only the standard library.
//
// A Client reads and writes keys, and Client.Follow returns a LiveCopy of a prefix. Sessions keeps logins in the map. Goroutines may
// share all three.
package sidecar

import (
	"bufio"
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Version is that of the sidecar with which this package was released.
const Version = "0.13.0"

// DefaultAddress is where an application finds the sidecar of its pod.
const DefaultAddress = "http://localhost:4747"

const (
	heartbeat = 5 * time.Second
	// A sidecar that is silent for this long, beyond a request's Wait, counts as dead, and a live copy that has read nothing as stale.
	silence        = 3 * heartbeat
	reconnectDelay = 500 * time.Millisecond
	// The sidecar closes idle connections after 75 s, and a write must not race that.
	idleTimeout        = 30 * time.Second
	maxIdleConnections = 64
	// An answer's Content-Length is believed up to here.
	maxPreallocation = 1 << 20

	byteOrderMark = "\ufeff"
	// Is sent in place of a token that no header can hold. The sidecar answers 401, which names the cause and ends a live copy's Wait.
	malformedToken = "a malformed token"
)

// Error is a refusal by the sidecar. A request that got no answer fails with the error of net/http instead.
type Error struct {
	Status int
	Reason string
}

func (e *Error) Error() string { return fmt.Sprintf("%d %s", e.Status, e.Reason) }

// StatusOf returns the status with which the sidecar has refused a request, or 0 for any other error.
func StatusOf(err error) int {
	var refusal *Error
	if errors.As(err, &refusal) {
		return refusal.Status
	}
	return 0
}

// Entry is a value, which may hold any bytes, and the ETag that names its version for IfMatch.
type Entry struct {
	Value string
	ETag  string
	// TTL is the time that an expiring value has left. Only GetMany sets it.
	TTL time.Duration
}

// Options are the optional parts of a request. Nil stands for none.
type Options struct {
	TTL time.Duration
	// Replicas is a number, "ready" or "all". If these pods have not confirmed a write within Wait, it fails with 504, but is kept.
	Replicas string
	// Wait is how long a write waits for Replicas, or a read for its key to appear.
	Wait time.Duration
	// IfMatch and IfAbsent are preconditions. One that fails gives 412.
	IfMatch  string
	IfAbsent bool
}

// check finds a number that was meant as seconds or milliseconds, such as TTL: 3600, which Go takes for nanoseconds.
func (o *Options) check() error {
	// The limits leave room for durations that were computed, and are not round either.
	if o.TTL < 100*time.Millisecond && o.TTL%time.Millisecond != 0 {
		return fmt.Errorf("the TTL is only %v: give it a unit, as in %d * time.Second", o.TTL, o.TTL)
	}
	if o.Wait < 100*time.Microsecond && o.Wait > 0 {
		return fmt.Errorf("the Wait is only %v: give it a unit, as in %d * time.Second", o.Wait, o.Wait)
	}
	return nil
}

// Client talks to one sidecar. The context of a call can shorten its timeout.
type Client struct {
	base  string
	token *string // Behind a pointer, so that printing a Client does not show the token.
	http  http.Client
}

// New takes a URL, or the absolute path of a Unix socket. An empty address stands for $GOSSIP_SIDECAR_URL, or else DefaultAddress. The
// token may be empty, or the whole text of a token file, whose first token is then used.
func New(address, token string) *Client {
	if address == "" {
		address = os.Getenv("GOSSIP_SIDECAR_URL")
	}
	if address == "" {
		address = DefaultAddress
	}

	// Unlike the default transport, this one uses no proxy from the environment.
	transport := &http.Transport{IdleConnTimeout: idleTimeout, MaxIdleConnsPerHost: maxIdleConnections}
	base := strings.TrimSuffix(address, "/")
	if strings.HasPrefix(address, "/") {
		base = "http://localhost"
		transport.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", address)
		}
	}

	token = firstToken(token)
	return &Client{base: base, token: &token, http: http.Client{Transport: transport}}
}

// firstToken reads the text of a token file as the sidecar does: one token on each line, among blank lines and comments.
func firstToken(text string) string {
	isLineEnd := func(character rune) bool { return character == '\r' || character == '\n' }
	isUnprintable := func(character rune) bool { return character < ' ' || character > '~' }

	for _, line := range strings.FieldsFunc(text, isLineEnd) {
		token := strings.TrimSpace(strings.TrimPrefix(line, byteOrderMark))
		if token == "" || strings.HasPrefix(token, "#") {
			continue
		}

		if strings.IndexFunc(token, isUnprintable) >= 0 {
			return malformedToken
		}
		return token
	}
	return ""
}

// Get returns the key's entry, and whether the key is there.
func (c *Client) Get(ctx context.Context, key string, options *Options) (entry Entry, found bool, err error) {
	header, body, err := c.doMap(ctx, keyRequest("GET", key, ""), options)
	if StatusOf(err) == http.StatusNotFound {
		return Entry{}, false, nil
	}
	return Entry{Value: string(body), ETag: header.Get("ETag")}, err == nil, err
}

// GetMany returns the entries of those keys that are there, all from one instant.
func (c *Client) GetMany(ctx context.Context, keys []string) (map[string]Entry, error) {
	entries := map[string]Entry{}
	if len(keys) == 0 {
		return entries, nil
	}

	_, body, err := c.doMap(ctx, readRequest("/map", url.Values{"k": keys, "meta": {"true"}}, "application/json"), nil)
	if StatusOf(err) == http.StatusNotFound {
		return entries, nil
	}
	if err != nil {
		return nil, err
	}

	var records map[string]record
	if err := json.Unmarshal(body, &records); err != nil {
		return nil, err
	}
	for key, found := range records {
		if entry := found.entry(); entry != nil {
			entry.TTL = time.Duration(found.TTLMs) * time.Millisecond
			entries[key] = *entry
		}
	}
	return entries, nil
}

// Entries returns all keys that begin with the prefix.
func (c *Client) Entries(ctx context.Context, prefix string) (map[string]Entry, error) {
	entries := map[string]Entry{}
	query := url.Values{"prefix": {prefix}}
	for {
		header, body, err := c.do(ctx, readRequest("/map", query, "application/x-ndjson"))
		if err != nil {
			return nil, err
		}

		for lines := json.NewDecoder(bytes.NewReader(body)); lines.More(); {
			var line record
			if err := lines.Decode(&line); err != nil {
				return nil, err
			}
			if entry := line.entry(); entry != nil {
				entries[line.Key] = *entry
			}
			query.Set("after", line.Key)
		}

		if header.Get("Has-More") != "true" {
			return entries, nil
		}
	}
}

// Put writes the key, and returns its new ETag.
func (c *Client) Put(ctx context.Context, key, value string, options *Options) (etag string, err error) {
	header, _, err := c.doMap(ctx, keyRequest("PUT", key, value), options)
	return header.Get("ETag"), err
}

// PutMany writes all of up to 1000 keys, or none. Other pods may receive them one by one.
func (c *Client) PutMany(ctx context.Context, values map[string]string, options *Options) error {
	if len(values) == 0 {
		return nil
	}

	form := url.Values{}
	for key, value := range values {
		form.Set(key, value)
	}
	header := http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}
	_, _, err := c.doMap(ctx, request{method: "POST", path: "/map", body: form.Encode(), query: url.Values{}, header: header}, options)
	return err
}

// Delete returns whether the key was there. After a 504 the key may be left: call again.
func (c *Client) Delete(ctx context.Context, key string, options *Options) (found bool, err error) {
	count, err := c.delete(ctx, keyRequest("DELETE", key, ""), options)
	return count > 0, err
}

// DeleteMany is like Delete, but returns how many of the keys were there.
func (c *Client) DeleteMany(ctx context.Context, keys []string, options *Options) (count int, err error) {
	if len(keys) == 0 {
		return 0, nil
	}
	return c.delete(ctx, request{method: "DELETE", path: "/map", query: url.Values{"k": keys}, header: http.Header{}}, options)
}

// DeletePrefix deletes the keys under the prefix that this pod has, and returns their number. An empty prefix is refused.
func (c *Client) DeletePrefix(ctx context.Context, prefix string, options *Options) (count int, err error) {
	return c.delete(ctx, request{method: "DELETE", path: "/map", query: url.Values{"prefix": {prefix}}, header: http.Header{}}, options)
}

func (c *Client) delete(ctx context.Context, r request, options *Options) (count int, err error) {
	header, _, err := c.doMap(ctx, r, options)
	if header.Get("Remembered") == "false" {
		warnOfForgottenDeletion()
	}

	switch {
	case StatusOf(err) == http.StatusNotFound:
		return 0, nil
	case err != nil:
		return 0, err
	case header.Get("Deleted") == "":
		return 1, nil
	default:
		return strconv.Atoi(header.Get("Deleted"))
	}
}

// Follow starts a live copy of the keys that begin with the prefix. The callbacks run in the copy's goroutine, and may be nil.
//
// onChange gets each key of the first copy, and then each key that is written or gone (nil), also if that happened while the
// sidecar was away. onError gets the reason why the copy is not current, and the panics of onChange. Without it, these are logged.
func (c *Client) Follow(prefix string, onChange func(key string, entry *Entry), onError func(error)) *LiveCopy {
	if onChange == nil {
		onChange = func(string, *Entry) {}
	}
	if onError == nil {
		onError = func(err error) { log.Printf("live copy of %s: %v", prefix, err) }
	}

	live := &LiveCopy{client: c, prefix: prefix, onChange: onChange, onError: onError, status: Loading, defaultETags: map[string]bool{}}
	live.open, live.cancel = context.WithCancel(context.Background())
	live.waiting, live.endWait = context.WithCancel(live.open)
	go live.run()
	return live
}

// Status says how far a live copy can be trusted.
type Status string

const (
	Loading     Status = "loading" // The first copy has not arrived.
	Current     Status = "current"
	Stale       Status = "stale"        // The sidecar is away, a callback hangs, or the copy is closed. The last values are kept.
	KeysMissing Status = "keys_missing" // The sidecar has started without the map. Keys that it lacks keep their last values.
)

// doubt is why the sidecar may lack keys.
type doubt int

const (
	noDoubt          doubt = iota
	keysMissingDoubt       // It reports this problem.
	unconfirmedDoubt       // It only does not claim to have the map, like any sidecar that runs without a Service.
)

// LiveCopy has the keys under a prefix in memory. A goroutine follows the sidecar's feed, and reconnects until Close is called.
type LiveCopy struct {
	client   *Client
	prefix   string
	onChange func(string, *Entry)
	onError  func(error)
	open     context.Context // Ends with Close.
	cancel   context.CancelFunc
	waiting  context.Context // Ends when Wait is to return.
	endWait  context.CancelFunc

	// Guards the four fields that other goroutines read.
	mutex      sync.RWMutex
	status     Status
	lastReadAt time.Time
	failure    error
	entries    map[string]Entry

	// A new copy while it is arriving. It begins with all old keys as gone.
	incoming map[string]*Entry
	// The written keys of the old copy that the sidecar has not mentioned. They stay as they are while it may lack keys.
	kept         map[string]bool
	defaultETags map[string]bool
	doubt        doubt
	// The id of the sidecar from which the whole copy has come, or else empty. An id changes at each start.
	sourceID string
}

// Status returns how far the copy can be trusted now.
func (l *LiveCopy) Status() Status {
	l.mutex.RLock()
	defer l.mutex.RUnlock()

	isStuck := l.entries != nil && time.Since(l.lastReadAt) > silence
	if l.isClosed() || isStuck {
		return Stale
	}
	return l.status
}

// Wait returns once the first copy has arrived and onChange has seen it. It fails at once if the sidecar refuses the token.
func (l *LiveCopy) Wait(ctx context.Context) error {
	select {
	case <-l.waiting.Done():
	case <-ctx.Done():
	}

	l.mutex.RLock()
	defer l.mutex.RUnlock()
	return l.checkLoaded()
}

// Get returns the key's entry, and whether the key is there. Like Entries, it fails until the first copy has arrived.
func (l *LiveCopy) Get(key string) (entry Entry, found bool, err error) {
	if !strings.HasPrefix(key, l.prefix) {
		return Entry{}, false, fmt.Errorf("the key %q does not begin with the copy's prefix %q", key, l.prefix)
	}

	l.mutex.RLock()
	defer l.mutex.RUnlock()

	entry, found = l.entries[key]
	return entry, found, l.checkLoaded()
}

// Entries returns all keys, in a map that later changes do not touch.
func (l *LiveCopy) Entries() (map[string]Entry, error) {
	l.mutex.RLock()
	defer l.mutex.RUnlock()

	entries := make(map[string]Entry, len(l.entries))
	for key, entry := range l.entries {
		entries[key] = entry
	}
	return entries, l.checkLoaded()
}

// Close ends the callbacks and the connection.
func (l *LiveCopy) Close() { l.cancel() }

func (l *LiveCopy) isClosed() bool { return l.open.Err() != nil }

func (l *LiveCopy) checkLoaded() error {
	if l.entries != nil {
		return nil
	}
	if l.failure != nil {
		return l.failure
	}
	return fmt.Errorf("the first copy of %s has not arrived", l.prefix)
}

func (l *LiveCopy) run() {
	for !l.isClosed() {
		if err := l.readFeed(); err != nil {
			l.noteFailure(err)
		}
		time.Sleep(reconnectDelay)
	}
}

// readFeed reads one connection, which begins with all keys. It returns nil once a sidecar that lacked keys has the map, to get
// them all again.
func (l *LiveCopy) readFeed() error {
	// Only a sidecar that is ready knows whether it lacks keys. A starting one would accept the feed, and keep silent.
	if _, _, err := l.client.do(l.open, readRequest("/readyz", nil, "*/*")); err != nil {
		return err
	}
	if err := l.askForDoubt(); err != nil {
		return err
	}
	askedAt := time.Now()

	return l.client.events(l.open, l.prefix, func(name string, data record) (goOn bool, err error) {
		l.mutex.Lock()
		l.lastReadAt = time.Now()
		l.mutex.Unlock()

		switch name {
		case "reset":
			l.beginCopy()
		case "synced":
			if err := l.finishCopy(data.sidecarID); err != nil {
				return false, err
			}
		case "put", "delete", "expire":
			l.take(data)
		}

		if l.isKeeping() && time.Since(askedAt) >= heartbeat {
			if err := l.askForDoubt(); err != nil || l.doubt == noDoubt {
				return false, err
			}
			askedAt = time.Now()
		}

		if l.status == KeysMissing && !l.isKeeping() {
			l.setStatus(Current, nil)
		}
		return !l.isClosed(), nil
	})
}

func (l *LiveCopy) isKeeping() bool {
	return l.doubt == keysMissingDoubt || (l.doubt == unconfirmedDoubt && len(l.kept) > 0)
}

func (l *LiveCopy) askForDoubt() error {
	var answer struct{ Problems []struct{ Name string } }
	header, err := l.client.readJSON(l.open, "/problems", &answer)
	if err != nil {
		return err
	}
	has := map[string]bool{}
	for _, problem := range answer.Problems {
		has[problem.Name] = true
	}

	switch {
	case has["keys_missing"]:
		l.doubt = keysMissingDoubt
	case header.Get("Has-Map") == "false":
		l.doubt = unconfirmedDoubt
	case l.isKeeping():
		// Both signs also end after an hour, although the sidecar may still be cut off.
		return l.endDoubtUnlessCutOff(has["dns_failing"] || has["not_listed"])
	default:
		l.doubt = noDoubt
	}
	return nil
}

func (l *LiveCopy) endDoubtUnlessCutOff(lacksDNS bool) error {
	var answer struct {
		Peers []struct {
			State    string
			Failures int
		}
	}
	if _, err := l.client.readJSON(l.open, "/peers", &answer); err != nil {
		return err
	}

	reachesAPeer := false
	for _, peer := range answer.Peers {
		reachesAPeer = reachesAPeer || (peer.State != "" && peer.Failures == 0)
	}
	isAlone := len(answer.Peers) == 0 && !lacksDNS
	if reachesAPeer || isAlone {
		l.doubt = noDoubt
	}
	return nil
}

// wasDeleted is needed since a new feed does not mention the keys that were deleted or have expired before it began.
func (l *LiveCopy) wasDeleted(key string) (bool, error) {
	header, _, err := l.client.do(l.open, readRequest("/map", url.Values{"k": {key}}, "application/json"))
	if err != nil && StatusOf(err) != http.StatusNotFound {
		return false, err
	}
	return header.Get("Tombstone") == "true", nil
}

func (l *LiveCopy) beginCopy() {
	l.incoming = map[string]*Entry{}
	l.kept = map[string]bool{}
	for key, entry := range l.entries {
		l.incoming[key] = nil
		if !l.defaultETags[entry.ETag] {
			l.kept[key] = true
		}
	}
	l.setStatus(Stale, l.failure)
}

func (l *LiveCopy) take(data record) {
	// Only writes and deletions have a time. A default does not prove that the kept value is gone.
	if data.ModifiedMs != nil {
		delete(l.kept, data.Key)
	} else if entry := data.entry(); entry != nil {
		l.defaultETags[entry.ETag] = true
	}

	if l.incoming != nil {
		l.incoming[data.Key] = data.entry()
	} else if !l.kept[data.Key] {
		l.apply(map[string]*Entry{data.Key: data.entry()})
	}
}

func (l *LiveCopy) finishCopy(sidecarID string) error {
	if l.doubt == noDoubt || (sidecarID != "" && sidecarID == l.sourceID) {
		l.kept = nil
	}

	for key := range l.kept {
		wasDeleted, err := l.wasDeleted(key)
		if err != nil {
			return err
		}

		if wasDeleted {
			delete(l.kept, key)
		} else {
			delete(l.incoming, key)
		}
	}

	l.sourceID = sidecarID
	if len(l.kept) > 0 {
		l.sourceID = ""
	}

	l.apply(l.incoming)
	l.incoming = nil

	if l.isKeeping() {
		l.setStatus(KeysMissing, nil)
		l.report(errors.New("the sidecar has started without the map, so keys may be missing"))
	} else {
		l.setStatus(Current, nil)
	}
	l.endWait()
	return nil
}

// apply lets readers see all updates at once, and before the first callback.
func (l *LiveCopy) apply(updates map[string]*Entry) {
	l.mutex.Lock()
	if l.entries == nil {
		l.entries = map[string]Entry{}
	}
	for key, entry := range updates {
		old, wasThere := l.entries[key]
		switch {
		case entry == nil && wasThere:
			delete(l.entries, key)
		case entry != nil && *entry != old:
			l.entries[key] = *entry
		default:
			delete(updates, key)
		}
	}
	l.mutex.Unlock()

	for key, entry := range updates {
		l.callBack(key, entry)
	}
}

func (l *LiveCopy) callBack(key string, entry *Entry) {
	defer func() {
		if cause := recover(); cause != nil {
			l.report(fmt.Errorf("the callback for %s has panicked: %v", key, cause))
		}
	}()
	if !l.isClosed() {
		l.onChange(key, entry)
	}
}

// noteFailure reports an outage when it begins or its cause changes, and not at each attempt.
func (l *LiveCopy) noteFailure(failure error) {
	isNews := l.failure == nil || StatusOf(l.failure) != StatusOf(failure)
	l.setStatus(Stale, failure)
	if isNews {
		l.report(failure)
	}
	if status := StatusOf(failure); status != 0 && status < 500 {
		l.endWait()
	}
}

func (l *LiveCopy) setStatus(status Status, failure error) {
	l.mutex.Lock()
	defer l.mutex.Unlock()

	if l.entries != nil {
		l.status = status
	}
	l.failure = failure
}

func (l *LiveCopy) report(err error) {
	// If onError panics there is nobody left to tell, and the copy must go on.
	defer func() { _ = recover() }()
	if !l.isClosed() {
		l.onError(err)
	}
}

type request struct {
	method, path, body string
	query              url.Values
	header             http.Header
	wait               time.Duration
}

func readRequest(path string, query url.Values, accept string) request {
	return request{method: "GET", path: path, query: query, header: http.Header{"Accept": {accept}}}
}

func keyRequest(method, key, body string) request {
	return request{method: method, path: "/map/" + url.PathEscape(key), body: body, query: url.Values{}, header: http.Header{}}
}

func (r *request) add(options *Options) {
	if options.TTL != 0 {
		r.query.Set("ttl", duration(options.TTL))
	}
	if options.Replicas != "" {
		r.query.Set("replicas", options.Replicas)
	}
	if options.Wait != 0 {
		r.query.Set("wait", duration(options.Wait))
		r.wait = options.Wait
	}
	if options.IfMatch != "" {
		r.header.Set("If-Match", options.IfMatch)
	}
	if options.IfAbsent {
		r.header.Set("If-None-Match", "*")
	}
}

// doMap fails with 404 only if the address is that of a sidecar.
func (c *Client) doMap(ctx context.Context, r request, options *Options) (http.Header, []byte, error) {
	if options == nil {
		options = &Options{}
	}
	if err := options.check(); err != nil {
		return nil, nil, err
	}

	// Unless a proxy removes this part of the address, the sidecar takes it for the beginning of the key.
	if strings.Contains(strings.TrimPrefix(c.base, "http://")+"/", "/map/") {
		if err := c.checkAddress(ctx); err != nil {
			return nil, nil, err
		}
	}

	r.add(options)
	header, body, err := c.do(ctx, r)

	// A wrong path gives 404 too, and so may any other server.
	if StatusOf(err) == http.StatusNotFound && !strings.Contains(err.Error(), "none of these keys is present") {
		if err := c.checkAddress(ctx); err != nil {
			return nil, nil, err
		}
	}
	return header, body, err
}

// checkAddress sends a request without a key, which only the sidecar's API answers with 422.
func (c *Client) checkAddress(ctx context.Context) error {
	_, _, err := c.do(ctx, readRequest("/map/", nil, "*/*"))
	switch {
	case StatusOf(err) == http.StatusUnprocessableEntity:
		return nil
	case err == nil || StatusOf(err) == http.StatusNotFound:
		return fmt.Errorf("%s is not the address of a sidecar, such as %s", c.base, DefaultAddress)
	default:
		return err
	}
}

// send returns the header also with a refusal, but a body only if the sidecar has accepted the request.
func (c *Client) send(ctx context.Context, r request) (http.Header, io.ReadCloser, error) {
	outgoing, err := http.NewRequestWithContext(ctx, r.method, c.base+r.path+"?"+r.query.Encode(), strings.NewReader(r.body))
	if err != nil {
		return nil, nil, err
	}
	outgoing.Header = r.header
	if *c.token != "" {
		outgoing.Header.Set("Authorization", "Bearer "+*c.token)
	}

	response, err := c.http.Do(outgoing)
	if err != nil {
		return nil, nil, err
	}
	if response.StatusCode < 300 {
		return response.Header, response.Body, nil
	}

	defer response.Body.Close()
	reason, _ := io.ReadAll(response.Body) // The status matters even if the reason is cut short.
	return response.Header, nil, &Error{response.StatusCode, strings.TrimSpace(string(reason))}
}

func (c *Client) do(ctx context.Context, r request) (http.Header, []byte, error) {
	ctx, cancel := context.WithTimeout(ctx, r.wait+silence)
	defer cancel()

	header, stream, err := c.send(ctx, r)
	if err != nil {
		return header, nil, err
	}
	defer stream.Close()

	// io.ReadAll would copy a long body a dozen times while it grows.
	var body bytes.Buffer
	if length, _ := strconv.Atoi(header.Get("Content-Length")); 0 < length && length <= maxPreallocation {
		body.Grow(length + bytes.MinRead)
	}
	_, err = body.ReadFrom(stream)
	return header, body.Bytes(), err
}

func (c *Client) readJSON(ctx context.Context, path string, into any) (http.Header, error) {
	header, body, err := c.do(ctx, readRequest(path, nil, "application/json"))
	if err != nil {
		return nil, err
	}
	return header, json.Unmarshal(body, into)
}

// events passes on each event and heartbeat of a feed, until visit says to stop. It fails when the feed ends.
func (c *Client) events(ctx context.Context, prefix string, visit func(name string, data record) (goOn bool, err error)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watchdog := time.AfterFunc(silence, cancel)
	defer watchdog.Stop()

	query := url.Values{"prefix": {prefix}, "heartbeat": {duration(heartbeat)}}
	_, stream, err := c.send(ctx, readRequest("/map", query, "text/event-stream"))
	if err != nil {
		return err
	}
	defer stream.Close()

	lines := bufio.NewReader(stream)
	name, sidecarID := "", ""
	for goOn := true; goOn && err == nil; {
		watchdog.Reset(silence)
		line, readErr := lines.ReadString('\n')
		if !watchdog.Stop() {
			return fmt.Errorf("the sidecar has been silent for %v", silence)
		}
		if readErr != nil {
			return fmt.Errorf("the sidecar has ended the feed: %w", readErr)
		}

		data := record{sidecarID: sidecarID}
		switch field, text, _ := strings.Cut(line, ": "); field {
		case "event":
			name = strings.TrimSpace(text)
		case "data":
			if err = json.Unmarshal([]byte(text), &data); err == nil {
				goOn, err = visit(name, data)
			}
		case "id":
			sidecarID, _, _ = strings.Cut(text, "-")
			goOn, err = visit("heartbeat", data)
		default:
			goOn, err = visit("heartbeat", data)
		}
	}
	return err
}

// record is a key in the sidecar's JSON. One that is gone has no value.
type record struct {
	Key        string
	Value      any // A string, or {"base64": …} if it is not text. A type with UnmarshalJSON would be parsed twice.
	Version    string
	ModifiedMs *int64
	TTLMs      int64
	sidecarID  string // From the latest id of a feed.
}

func (r record) entry() *Entry {
	etag := `"` + r.Version + `"`
	switch value := r.Value.(type) {
	case string:
		return &Entry{Value: value, ETag: etag}
	case map[string]any:
		encoded, _ := value["base64"].(string)
		decoded, _ := base64.StdEncoding.DecodeString(encoded) // The sidecar has encoded it.
		return &Entry{Value: string(decoded), ETag: etag}
	default:
		return nil
	}
}

// The minute since 1970 in which a forgotten deletion was last logged. Junk logouts must not flood the log.
var warnedInMinute atomic.Int64

func warnOfForgottenDeletion() {
	if minute := time.Now().Unix() / 60; warnedInMinute.Swap(minute) != minute {
		log.Print("the map has no room to remember the deletion of an absent key, which can return from a backup or a node that is off")
	}
}

// duration rounds up to whole milliseconds.
func duration(d time.Duration) string {
	return fmt.Sprintf("%dms", (d + time.Millisecond - 1).Milliseconds())
}
