package reconcile

import (
	"sync"
	"time"
)

// AddPaced queues a key at once for its first paceBurst changes in a paceWindow, and after paceDelay
// for the others.
const (
	paceBurst  = 8
	paceWindow = 5 * time.Second
	paceDelay  = 250 * time.Millisecond
)

// AddPaced is Add for a change that can wait a moment. When many pods of one workload start, they
// are then published in a few writes, and not in one each.
func (l *Loop[K]) AddPaced(key K) {
	if l.pace.count(key, time.Now()) <= paceBurst {
		l.Add(key)
	} else {
		l.AddAfter(key, paceDelay)
	}
}

// pace counts the changes of each key in the current window. The zero value is ready.
type pace[K comparable] struct {
	mu      sync.Mutex
	since   time.Time
	changes map[K]int
}

func (p *pace[K]) count(key K, now time.Time) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now.Sub(p.since) >= paceWindow {
		p.since, p.changes = now, map[K]int{}
	}
	p.changes[key]++
	return p.changes[key]
}
