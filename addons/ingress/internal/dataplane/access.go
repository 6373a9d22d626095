package dataplane

import (
	"crypto/sha256"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/xebec-io/xebec/addons/ingress/internal/htpasswd"
	"github.com/xebec-io/xebec/addons/ingress/internal/table"
)

// allowed applies the lists of source ranges.
func allowed(o *table.Options, client netip.Addr) bool {
	has := func(p netip.Prefix) bool { return p.Contains(client) }
	return o == nil || !slices.ContainsFunc(o.Deny, has) && (o.Allow == nil || slices.ContainsFunc(o.Allow, has))
}

// verifiedPasswords remembers which passwords have matched which hashes, since bcrypt is too slow for
// every request.
type verifiedPasswords struct {
	hashing sync.Mutex   // one hash at a time, so that guessing cannot take every processor
	waiting atomic.Int32 // for hashing

	mu    sync.Mutex
	known map[[sha256.Size]byte]bool
}

// check returns the status for a request that is refused, or 0.
func (v *verifiedPasswords) check(users map[string]string, r *http.Request) (status int) {
	const maxKnown, maxWaiting = 1024, 32
	user, password, _ := r.BasicAuth()
	hash, ok := users[user]
	if !ok {
		return http.StatusUnauthorized
	}
	key := sha256.Sum256([]byte(hash + "\n" + password))
	v.mu.Lock()
	ok = v.known[key]
	v.mu.Unlock()
	if ok {
		return 0
	}
	defer v.waiting.Add(-1)
	if v.waiting.Add(1) > maxWaiting {
		return http.StatusTooManyRequests
	}
	v.hashing.Lock()
	ok = r.Context().Err() == nil && htpasswd.Verify(hash, password)
	v.hashing.Unlock()
	if !ok {
		return http.StatusUnauthorized
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.known == nil || len(v.known) >= maxKnown {
		v.known = map[[sha256.Size]byte]bool{}
	}
	v.known[key] = true
	return 0
}
