package auth

import (
	"crypto/rand"
	"strconv"
	"strings"
	"sync"
	"time"
)

// DefaultTokenTTL is how long a token stays valid after its last use.
const DefaultTokenTTL = 5 * time.Minute

// Tokens maps simple tokens to users. Logins go through raft, so every member learns every token,
// but each expires those that it has not seen for the TTL. Tokens are not persisted, so a
// member that has restarted or restored a snapshot has to ask the others.
type Tokens struct {
	ttl time.Duration

	mu    sync.Mutex
	known map[string]*recognized
	sweep int // the number of tokens at which the expired ones are removed
}

type recognized struct {
	user     string
	revision uint64
	until    time.Time
}

// minSweep avoids scanning a small map on every login.
const minSweep = 64

// NewTokens returns an empty set. A ttl of 0 means DefaultTokenTTL.
func NewTokens(ttl time.Duration) *Tokens {
	if ttl <= 0 {
		ttl = DefaultTokenTTL
	}
	return &Tokens{ttl: ttl, known: map[string]*recognized{}, sweep: minSweep}
}

// NewToken returns a random token.
func NewToken() string { return rand.Text() }

// Add records a login.
func (t *Tokens) Add(l Recognition, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.known) >= t.sweep {
		for token, r := range t.known {
			if now.After(r.until) {
				delete(t.known, token)
			}
		}
		t.sweep = max(2*len(t.known), minSweep)
	}
	t.known[l.Token] = &recognized{user: l.User, revision: l.Revision, until: now.Add(t.ttl)}
}

// Caller returns the token's user and restarts its TTL. It returns false if the token is unknown or
// invalid.
func (t *Tokens) Caller(s *State, token string, now time.Time) (Caller, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.known[token]
	if r == nil || now.After(r.until) || !s.Knows(r.user, r.revision) {
		return Caller{}, false
	}
	r.until = now.Add(t.ttl)
	return Caller{User: r.user, Revision: s.Revision}, true
}

// Find returns the login of a token that has not expired. It does not restart the TTL.
func (t *Tokens) Find(token string, now time.Time) (Recognition, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.known[token]
	if r == nil || now.After(r.until) {
		return Recognition{}, false
	}
	return Recognition{User: r.user, Revision: r.revision, Token: token}, true
}

// Issue returns the token for the client. It includes the index of an entry after which every
// member knows the token, so that a lagging member can tell that it must catch up first.
func Issue(token string, index uint64) string {
	return token + "." + strconv.FormatUint(index, 10)
}

// Issued is the inverse of Issue.
func Issued(text string) (token string, index uint64, ok bool) {
	token, number, found := strings.Cut(text, ".")
	index, err := strconv.ParseUint(number, 10, 64)
	return token, index, found && err == nil
}
