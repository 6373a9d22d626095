// Package ring provides a queue that reuses its memory.
package ring

// Queue is a first-in, first-out queue that grows as needed and can be read at any position. The
// zero Queue is empty.
type Queue[T any] struct {
	items []T // the length is zero or a power of two
	head  int
	n     int
}

// Len returns the number of items.
func (q *Queue[T]) Len() int { return q.n }

// At returns the item at position i, counted from the front.
func (q *Queue[T]) At(i int) *T {
	if i < 0 || i >= q.n {
		panic("ring: position out of range")
	}
	return &q.items[(q.head+i)&(len(q.items)-1)]
}

// Push adds an item at the end.
func (q *Queue[T]) Push(item T) {
	if q.n == len(q.items) {
		grown := make([]T, max(8, 2*q.n))
		copied := copy(grown, q.items[q.head:])
		copy(grown[copied:], q.items[:q.head])
		q.items, q.head = grown, 0
	}
	q.n++
	*q.At(q.n - 1) = item
}

// Pop removes the first item and returns it.
func (q *Queue[T]) Pop() T {
	first := q.At(0)
	item := *first
	*first = *new(T)
	q.head = (q.head + 1) & (len(q.items) - 1)
	q.n--
	return item
}
