package ownership

import (
	"hash/maphash"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// memory holds accounts that the library has made, for the next time that it would make the same. They are shared: read only.
type memory struct {
	seed maphash.Seed

	mu    sync.Mutex // guards the rest
	seen  map[occasion][]metav1.ManagedFieldsEntry
	bytes int
}

// occasion is a hash of what an account follows from.
type occasion struct {
	part Part
	hash uint64
}

const (
	maxMemory    = 4 << 20 // bytes, at which everything is forgotten
	occasionSize = 256     // about what one takes beside its account
)

func newMemory() *memory {
	return &memory{seed: maphash.MakeSeed(), seen: map[occasion][]metav1.ManagedFieldsEntry{}}
}

func (m *memory) get(key occasion) ([]metav1.ManagedFieldsEntry, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	account, ok := m.seen[key]
	return account, ok
}

func (m *memory) put(key occasion, account []metav1.ManagedFieldsEntry) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.bytes >= maxMemory {
		clear(m.seen)
		m.bytes = 0
	}
	m.seen[key] = account
	m.bytes += occasionSize
	for i := range account {
		m.bytes += account[i].Size()
	}
}
