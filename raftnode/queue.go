package raftnode

import "sync"

// queue is a multi-producer, single-consumer queue whose consumer takes all items at once. It has
// no bound of its own, so put never blocks. The producers limit what they add.
type queue[T any] struct {
	mu    sync.Mutex // guards items
	items []T
	wake  chan struct{} // has a token if items may have become non-empty since the last take
}

func newQueue[T any]() *queue[T] { return &queue[T]{wake: make(chan struct{}, 1)} }

func (q *queue[T]) put(items ...T) {
	if len(items) == 0 {
		return
	}
	q.add(items...)
	q.notify()
}

// add is like put but does not wake the consumer. The items wait until something else wakes it.
func (q *queue[T]) add(items ...T) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.items = append(q.items, items...)
}

func (q *queue[T]) notify() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// take removes and returns all items, which may be none.
func (q *queue[T]) take() []T {
	q.mu.Lock()
	defer q.mu.Unlock()
	items := q.items
	q.items = nil
	return items
}
