package store

import (
	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/store/index"
)

// replayed is an index that is being built from the history.
type replayed struct {
	tree    index.Tree
	changes int         // how many were added
	last    kv.Revision // of the last one
}

// stretch is a batch of changes from the history, without their values.
type stretch struct {
	changes []index.Change
	keys    []byte // concatenated
	ends    []int  // the end offset of each key
}

// add inserts the records that read yields, in revision order. Reading them takes as long as
// inserting them, so read runs ahead on a second goroutine.
func (h *replayed) add(read func(yield func(*record)) error) (err error) {
	const stretches, keyBytes = 4, 128 << 10
	full, free := make(chan *stretch, stretches), make(chan *stretch, stretches)
	for range stretches {
		free <- new(stretch)
	}
	go func() {
		defer close(full)
		s := <-free
		err = read(func(r *record) {
			s.keys = append(s.keys, r.key...)
			s.changes, s.ends = append(s.changes, r.change()), append(s.ends, len(s.keys))
			if len(s.keys) >= keyBytes {
				full <- s
				s = <-free
			}
		})
		full <- s
	}()
	for s := range full {
		begin := 0
		for i, end := range s.ends {
			h.last = h.tree.Put(s.keys[begin:end], s.changes[i]).Main()
			begin = end
		}
		h.changes += len(s.changes)
		*s = stretch{s.changes[:0], s.keys[:0], s.ends[:0]}
		free <- s
	}
	return err
}
