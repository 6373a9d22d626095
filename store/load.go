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
	_, s.writer.incomplete = l.records[RecordIncomplete]
	s.leases.Store(l.leases)
	s.records.Store(&l.records)
	s.unsaved.Store(int64(l.changes))
	s.publish()
}

// everything is the span of all keys. It includes the empty key, which etcd's API rejects but the
// state machine must tolerate.
var everything = kv.Span{End: []byte{0}}

// load reads the state from a database. It rebuilds the in-memory index from the checkpoint and the
// history after it, or from the whole history. If the caller has already replayed all of the
// history, it passes that instead of the zero value.
func load(db *database, history replayed) (*loaded, error) {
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
	if err != nil {
		return nil, fmt.Errorf("read database: %w", err)
	}
	if history.changes == 0 {
		if history, err = readHistory(db, w.revision); err != nil {
			return nil, err
		}
	}
	if history.last > w.revision {
		return nil, fmt.Errorf("read history: %w: revision %d is newer than the state, which is at %d", errDamaged, history.last, w.revision)
	}
	w.tree = history.tree
	for v := range w.tree.Peek().All(everything, w.revision) {
		if v.Lease() != 0 {
			leases.Attach(v.Lease(), v.Key())
		}
	}
	return &loaded{writer: w, leases: leases, records: records, changes: history.changes}, nil
}

// readHistory builds the index of a database whose state is at the given revision.
func readHistory(db *database, revision kv.Revision) (history replayed, err error) {
	// The database has no garbage below this floor, but the checkpoint may.
	swept, err := readSwept(db)
	if err != nil {
		return history, fmt.Errorf("read swept floor: %w", err)
	}
	if history.tree, err = checkpointedIndex(db, revision); err != nil {
		return history, err
	}
	err = history.add(func(yield func(*record)) (err error) {
		var r record
		for key, value := range scanFrom(db, historyKey(db.indexed+1), &err) {
			var damage error
			if r, damage = parseRecord(key, value); damage != nil {
				return damage
			}
			yield(&r)
		}
		return err
	})
	if err != nil {
		return history, fmt.Errorf("read history: %w", err)
	}
	if db.indexed > 0 {
		history.tree.Sweep(swept)
	}
	return history, nil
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

// checkpointedIndex returns the index of the checkpoint and sets db.indexed. Without a valid
// checkpoint the index is empty.
func checkpointedIndex(db *database, revision kv.Revision) (index.Tree, error) {
	tree, upTo, err := readCheckpoint(db)
	if err == nil && upTo > revision {
		err = fmt.Errorf("%w: it is at revision %d, the state at %d", errDamaged, upTo, revision)
	}
	if err != nil {
		if err := db.dropIndex(); err != nil {
			return index.Tree{}, err
		}
		db.log.Warn("the index's checkpoint cannot be used; reading the whole history instead", "directory", db.path, "err", err)
		return index.Tree{}, nil
	}
	db.indexed = upTo
	return tree, nil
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
