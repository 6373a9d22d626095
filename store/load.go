package store

import (
	"errors"
	"fmt"
	"iter"

	"github.com/cockroachdb/pebble/v2"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/store/index"
	"github.com/xebec-io/xebec/store/lease"
)

// loaded is the state that was read from a database.
type loaded struct {
	writer  writer
	leases  *lease.Table
	records map[string][]byte
	changes int // replayed on top of the checkpoint
}

// install makes a loaded state the store's current state.
func (s *Store) install(l *loaded) {
	s.writer = l.writer
	s.leases.Store(l.leases)
	s.records.Store(&l.records)
	s.unsaved.Store(int64(l.changes))
	s.publish()
}

// everything is the span of all keys. It includes the empty key, which etcd's API rejects but the
// state machine must tolerate.
var everything = kv.Span{End: []byte{0}}

// load reads the state from a database. It rebuilds the in-memory index from the checkpoint and the
// history after it, or from the whole history.
func load(db *database) (*loaded, error) {
	w := writer{db: db, state: state{revision: 1}}
	stored, closer, err := db.Get(keyState)
	switch {
	case errors.Is(err, pebble.ErrNotFound):
		err = nil // a new store
	case err != nil:
		return nil, fmt.Errorf("read state: %w", err)
	default:
		w.state, err = parseState(stored)
		if err = errors.Join(err, closer.Close()); err != nil {
			return nil, fmt.Errorf("read state: %w", err)
		}
	}
	granted, err := readLeases(db)
	if err != nil {
		return nil, err
	}
	leases := lease.NewTable()
	for _, l := range granted {
		leases.Put(l)
	}
	records := map[string][]byte{}
	for key, value := range scan(db, prefixRecord, &err) {
		payload, err := unseal(key, value)
		if err != nil {
			return nil, fmt.Errorf("read system record: %w", err)
		}
		records[string(key[1:])] = append([]byte{}, payload...)
	}
	upTo, swept, indexErr := w.readIndex()
	if indexErr != nil {
		return nil, indexErr
	}
	if err != nil {
		return nil, fmt.Errorf("read database: %w", err)
	}
	changes, err := w.replay(upTo)
	if err != nil {
		return nil, fmt.Errorf("read history: %w", err)
	}
	if upTo > 0 {
		w.tree.Sweep(swept)
	}
	for v := range w.tree.Peek().All(everything, w.revision) {
		if v.Lease() != 0 {
			leases.Attach(v.Lease(), v.Key())
		}
	}
	return &loaded{writer: w, leases: leases, records: records, changes: changes}, nil
}

// stretch is a batch of changes from the history, without their values.
type stretch struct {
	changes []index.Change
	keys    []byte // concatenated
	ends    []int  // the end offset of each key
}

// replay adds the history after a revision to the index and returns the number of changes. Reading
// them takes as long as inserting them, so a second goroutine reads ahead.
func (w *writer) replay(after kv.Revision) (changes int, err error) {
	const stretches = 4
	read, free := make(chan *stretch, stretches), make(chan *stretch, stretches)
	for range stretches {
		free <- new(stretch)
	}
	go func() {
		defer close(read)
		err = w.readStretches(after, free, read)
	}()
	for s := range read {
		begin := 0
		for i, end := range s.ends {
			w.tree.Put(s.keys[begin:end], s.changes[i])
			begin = end
		}
		changes += len(s.changes)
		*s = stretch{s.changes[:0], s.keys[:0], s.ends[:0]}
		free <- s
	}
	return changes, err
}

func (w *writer) readStretches(after kv.Revision, free <-chan *stretch, read chan<- *stretch) error {
	const keyBytes = 128 << 10
	var err error
	s := <-free
	for key, value := range scanFrom(w.db, historyKey(after+1), &err) {
		r, err := parseRecord(key, value)
		if err != nil {
			return err
		}
		if r.Main > w.revision {
			return fmt.Errorf("%w: revision %d is newer than the state, which is at %d", errDamaged, r.Main, w.revision)
		}
		s.keys = append(s.keys, r.key...)
		s.changes, s.ends = append(s.changes, r.change()), append(s.ends, len(s.keys))
		if len(s.keys) >= keyBytes {
			read <- s
			s = <-free
		}
	}
	read <- s
	return err
}

func readLeases(db pebble.Reader) (all []lease.Lease, _ error) {
	var err error
	for key, value := range scan(db, prefixLease, &err) {
		var id, ttl, remaining uint64
		if err := unsealNumbers(key, value, &id, &ttl, &remaining); err != nil {
			return nil, fmt.Errorf("read lease: %w", err)
		}
		all = append(all, lease.Lease{ID: kv.LeaseID(id), TTL: int64(ttl), Remaining: int64(remaining)})
	}
	if err != nil {
		return nil, fmt.Errorf("read leases: %w", err)
	}
	return all, nil
}

// readIndex loads the index from the checkpoint, if there is a valid one. It returns the
// checkpoint's revision and the swept floor. The database has no garbage below that floor, but the
// checkpoint may.
func (w *writer) readIndex() (upTo, swept kv.Revision, err error) {
	if swept, err = readSwept(w.db); err != nil {
		return 0, 0, fmt.Errorf("read swept floor: %w", err)
	}
	tree, upTo, err := readCheckpoint(w.db)
	if err == nil && upTo > w.revision {
		err = fmt.Errorf("%w: it is at revision %d, the state at %d", errDamaged, upTo, w.revision)
	}
	if err != nil {
		if err := w.db.dropIndex(); err != nil {
			return 0, 0, err
		}
		w.db.log.Warn("the index's checkpoint cannot be used; reading the whole history instead", "directory", w.db.path, "err", err)
		return 0, swept, nil
	}
	w.tree, w.db.indexed = tree, upTo
	return upTo, swept, nil
}

func (r *record) change() index.Change {
	return index.Change{Revision: r.Revision, Size: uint32(len(r.value)), Create: r.create, Number: r.number, Lease: r.lease}
}

// scan iterates over the pairs whose key starts with prefix. The bytes are valid only until the
// next pair. An error ends the iteration and is stored in err. If err is already set, scan yields
// nothing.
func scan(db pebble.Reader, prefix byte, err *error) iter.Seq2[[]byte, []byte] {
	return scanFrom(db, []byte{prefix}, err)
}

// scanFrom is like scan, but starts at from and continues while keys have the same first byte.
func scanFrom(db pebble.Reader, from []byte, err *error) iter.Seq2[[]byte, []byte] {
	return func(yield func([]byte, []byte) bool) {
		if *err != nil {
			return
		}
		iterator, openErr := db.NewIter(&pebble.IterOptions{LowerBound: from, UpperBound: []byte{from[0] + 1}})
		if openErr != nil {
			*err = openErr
			return
		}
		for ok := iterator.First(); ok; ok = iterator.Next() {
			if !yield(iterator.Key(), iterator.Value()) {
				break
			}
		}
		*err = iterator.Close()
	}
}
