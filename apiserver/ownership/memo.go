package ownership

import (
	"hash/maphash"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// memo caches results of the managedfields library. The entries are shared and must not be
// modified.
type memo struct {
	seed     maphash.Seed
	maxBytes int // the memo is cleared when it reaches this size

	mu    sync.Mutex // guards the fields below
	seen  map[memoKey][]metav1.ManagedFieldsEntry
	bytes int
}

// memoKey is a hash of the inputs that determine an object's managedFields.
type memoKey struct {
	part Part
	hash uint64
}

const memoEntryOverhead = 256 // approximate bytes per entry, besides its managedFields

func newMemo(maxBytes int) *memo {
	return &memo{seed: maphash.MakeSeed(), maxBytes: maxBytes, seen: map[memoKey][]metav1.ManagedFieldsEntry{}}
}

func (m *memo) get(key memoKey) ([]metav1.ManagedFieldsEntry, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	entries, ok := m.seen[key]
	return entries, ok
}

func (m *memo) put(key memoKey, entries []metav1.ManagedFieldsEntry) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.bytes >= m.maxBytes {
		clear(m.seen)
		m.bytes = 0
	}
	m.seen[key] = entries
	m.bytes += memoEntryOverhead
	for i := range entries {
		m.bytes += entries[i].Size()
	}
}
