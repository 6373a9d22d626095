package podowner

import (
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/types"
)

// expectations records the pod creations and deletions that the informer cache does not show yet.
// While an owner has any, counting its pods in the cache would create or delete too many.
//
// An expectation is added before the request is sent, because the watch event may arrive before the
// response. It never expires: it ends when the cache shows the change, when the server rejects the
// request, or when [Pods.Satisfied] finds that the cache agrees with the server.
type expectations struct {
	mu     sync.Mutex
	owners map[types.UID]map[change]time.Time // when each was added
}

type change struct {
	pod     string // name
	removal bool
}

func newExpectations() *expectations {
	return &expectations{owners: map[types.UID]map[change]time.Time{}}
}

func (e *expectations) expect(owner types.UID, c change, now time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.owners[owner] == nil {
		e.owners[owner] = map[change]time.Time{}
	}
	e.owners[owner][c] = now
}

// met is called when the cache shows the change, and when it never will.
func (e *expectations) met(owner types.UID, c change) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.owners[owner], c)
	if len(e.owners[owner]) == 0 {
		delete(e.owners, owner)
	}
}

// satisfied reports whether owner has no expectations.
func (e *expectations) satisfied(owner types.UID) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return len(e.owners[owner]) == 0
}

// addedBy returns the expectations of owner that were added at t or earlier.
func (e *expectations) addedBy(owner types.UID, t time.Time) (changes []change) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for c, added := range e.owners[owner] {
		if !added.After(t) {
			changes = append(changes, c)
		}
	}
	return changes
}

func (e *expectations) forget(owner types.UID) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.owners, owner)
}
