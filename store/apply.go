package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"sort"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/store/command"
	"github.com/xebec-io/xebec/store/index"
	"github.com/xebec-io/xebec/store/lease"
)

// Result is the result of one command.
type Result struct {
	Revision kv.Revision // of the store after the command
	Txn      *kv.TxnResponse
	Lease    lease.Lease // the lease that was granted, with its actual TTL
	Err      error       // an api/kv error if the command was rejected, in which case it had no effect
}

// writer is the mutable state, including the changes of the entry being applied. Readers see none
// of it before commit.
type writer struct {
	state
	db   *database
	tree index.Tree

	incomplete bool // RecordIncomplete exists
	skipped    bool // the entry has revisions that must not reach the watchers as events

	batch   *pebble.Batch
	changes []change
	records map[string][]byte // the new table of system records, if it changed
	hash    *xxhash.Digest
	scratch []byte
	events  []kv.Event
}

// change is one key's new version.
type change struct {
	*index.Version
	borrowed []byte         // the value in the command, which is valid only during Apply
	copied   []byte         // set by the first call of value
	replaced *index.Version // nil if the key did not exist
}

// value returns the new value in memory that may be kept.
func (c *change) value() []byte {
	if c.copied == nil {
		c.copied = bytes.Clone(c.borrowed)
	}
	return c.copied
}

// Apply applies the commands of one raft entry, in order and atomically. Entry indexes must
// increase. Rejected commands are reported in the results. An error means that the store has failed
// and the member must stop.
//
// The caller may reuse the commands' bytes after the call.
func (s *Store) Apply(index uint64, commands [][]byte) ([]Result, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.begin(index); err != nil {
		return nil, err
	}
	results := make([]Result, len(commands))
	for i, b := range commands {
		c, err := command.Decode(b)
		if err != nil {
			return nil, s.abort(fmt.Errorf("apply entry %d: command %d: %w", index, i, err))
		}
		s.writer.hash.Write(b)
		if results[i], err = s.apply(&c); err != nil {
			return nil, s.abort(fmt.Errorf("apply entry %d: command %d: %w", index, i, err))
		}
		results[i].Revision = s.writer.revision
	}
	if err := s.commit(); err != nil {
		return nil, s.abort(fmt.Errorf("apply entry %d: %w", index, err))
	}
	return results, nil
}

// SetRecords applies a raft entry that has no commands, such as a membership change, by setting the
// given system records. A nil value deletes a record.
func (s *Store) SetRecords(index uint64, records map[string][]byte) error {
	c := command.Command{Records: records}
	if records == nil {
		c.Records = map[string][]byte{}
	}
	_, err := s.Apply(index, [][]byte{c.Append(nil)})
	return err
}

func (s *Store) begin(index uint64) error {
	w := &s.writer
	switch {
	case s.closed:
		return kv.ErrStopped
	case s.Err() != nil:
		return fmt.Errorf("the store has failed: %w", s.Err())
	case index <= w.index:
		return fmt.Errorf("entry %d is applied already: the store is at %d", index, w.index)
	}
	w.index = index
	w.batch = w.db.NewBatch()
	w.records = nil
	if w.hash == nil {
		w.hash = xxhash.New()
	}
	w.hash.Reset()
	w.hash.Write(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(w.scratch[:0], w.state.hash), index))
	return nil
}

// abort fails the store permanently, because the in-memory index may now be ahead of the database.
func (s *Store) abort(err error) error {
	s.fail(err)
	if s.writer.batch != nil {
		err = errors.Join(err, s.writer.batch.Close())
		s.writer.batch = nil
	}
	return err
}

// batchHeader is the size of a Pebble batch's header, which precedes its operations.
const batchHeader = 12

// commit writes the entry's changes to the database and publishes them to readers and watchers.
func (s *Store) commit() error {
	w := &s.writer
	// The hash covers both the commands and the resulting writes. It differs if members were given
	// different commands, and also if they applied the same commands differently.
	w.hash.Write(w.batch.Repr()[batchHeader:])
	w.state.hash = w.hash.Sum64()
	if err := w.batch.Set(keyState, w.state.value(), nil); err != nil {
		return err
	}
	w.db.written.Add(int64(w.batch.Len()))
	if err := w.batch.Commit(pebble.NoSync); err != nil {
		return fmt.Errorf("write to the database: %w", err)
	}
	err := errors.Join(w.batch.Close(), w.db.early.check(w.db.DB, w.db.written.Load()))
	w.batch = nil
	if err != nil {
		return err
	}
	s.cacheChanges()
	if records := w.records; records != nil {
		s.records.Store(&records)
	}
	compacted := w.floor > s.view.Load().floor
	s.publish()
	if unsaved := s.unsaved.Add(int64(len(w.changes))); compacted || s.view.Load().checkpointDue(int(unsaved)) {
		s.sweeper.notify()
	}
	err = s.notify()
	w.changes = reuse(w.changes)
	return err
}

// cacheChanges caches the new values that are likely to be read: those that replace a cached one, and
// all while watchers ask for previous values, which Apply would otherwise have to wait for. Others
// are cached by their first read (no-write-allocate), so that writes alone neither fill the cache
// nor evict the working set.
func (s *Store) cacheChanges() {
	all := s.events.WantsPrevious()
	for i := range s.writer.changes {
		if c := &s.writer.changes[i]; all || c.replaced != nil && c.replaced.Cached() {
			s.cache.Add(c.Version, c.value())
		}
	}
}

// reuse empties a slice for the next entry. It drops an unusually large one, to free its memory.
func reuse[T any](s []T) []T {
	if cap(s) > 1<<14 {
		return nil
	}
	clear(s)
	return s[:0]
}

// publish makes the writer's state visible to readers.
func (s *Store) publish() {
	w := &s.writer
	s.view.Store(&view{state: w.state, db: w.db, keys: w.tree.View(), incomplete: w.incomplete})
}

// notify passes the entry's changes to the watchers, one revision at a time.
func (s *Store) notify() error {
	w := &s.writer
	if w.skipped {
		w.skipped = false
		s.events.Reset(w.revision)
		return nil
	}
	if s.events.Skip(w.revision) {
		return nil
	}
	for first := 0; first < len(w.changes); {
		end := first + 1
		for end < len(w.changes) && w.changes[end].Main() == w.changes[first].Main() {
			end++
		}
		changes := w.changes[first:end]
		for i := range changes {
			w.events = append(w.events, changes[i].event())
		}
		previous := func(i int) (*kv.KeyValue, error) { return s.previous(&changes[i]) }
		if err := s.events.Append(changes[0].Main(), w.events, previous); err != nil && !errors.Is(err, kv.ErrStopped) {
			return err
		}
		w.events, first = reuse(w.events), end
	}
	return nil
}

func (c *change) event() kv.Event {
	if c.Deleted() {
		return kv.Event{Type: kv.EventDelete, KV: kv.KeyValue{Key: c.Key(), ModRevision: c.Main()}}
	}
	return kv.Event{KV: keyValue(c.Version, c.value())}
}

// previous returns the key-value that a change replaced. It is almost always cached, because
// clients usually read a key before they change it.
func (s *Store) previous(c *change) (*kv.KeyValue, error) {
	if c.replaced == nil || c.Main() <= s.writer.floor {
		return nil, nil
	}
	r := s.reader()
	value, err := r.value(c.replaced)
	if err != nil {
		return nil, fmt.Errorf("read what revision %d replaced: %w", c.Main(), err)
	}
	return new(keyValue(c.replaced, value)), nil
}

// keyValue builds a KeyValue from an index version and its value.
func keyValue(v *index.Version, value []byte) kv.KeyValue {
	return kv.KeyValue{
		Key: v.Key(), Value: value, CreateRevision: v.Create(), ModRevision: v.Main(), Version: v.Number(), Lease: v.Lease(),
	}
}

// reader returns a reader that sees the current entry's changes so far.
func (s *Store) reader() reader {
	w := &s.writer
	return reader{view: view{state: w.state, db: w.db, keys: w.tree.Peek()}, cache: s.cache, pending: w.changes}
}

// pendingValue returns the value of a version that the current entry wrote, and that is therefore
// not in the database yet.
func pendingValue(changes []change, v *index.Version) ([]byte, bool) {
	i := sort.Search(len(changes), func(i int) bool { return changes[i].Revision().Compare(v.Revision()) >= 0 })
	if i < len(changes) && changes[i].Version == v {
		return changes[i].value(), true
	}
	return nil, false
}
