package store

import (
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"slices"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/store/index"
	"github.com/xebec-io/xebec/store/lease"
)

// Change is one version of one key, in a form that is independent of this store's format.
type Change struct {
	Sub     int64 // orders the changes of one revision
	Deleted bool
	KV      kv.KeyValue // only Key and ModRevision for a deletion
}

// Export is a snapshot that can be iterated change by change. It uses 24 bytes of memory per
// change.
type Export struct {
	*Snapshot
	changes []placed // in revision order
}

// Export returns all currently readable history. The caller must close it, and Store.Close blocks
// until then.
func (s *Store) Export() (*Export, error) {
	s.sweeper.hold.RLock()
	defer s.sweeper.hold.RUnlock()
	snapshot, err := s.Snapshot()
	if err != nil {
		return nil, err
	}
	if snapshot.incomplete {
		return nil, errors.Join(ErrIncomplete, snapshot.Close())
	}
	changes := snapshot.readableChanges()
	slices.SortFunc(changes, func(a, b placed) int { return a.Compare(b.Revision) })
	return &Export{snapshot, changes}, nil
}

// readableChanges returns all changes after the floor, and each key's version at the floor.
func (v *view) readableChanges() []placed {
	changes := make([]placed, 0, v.keys.Len())
	for newest := range v.keys.Newest() {
		for version := range newest.Versions(v.revision) {
			last := version.Main() <= v.floor
			if !last || !version.Deleted() {
				changes = append(changes, place(version))
			}
			if last {
				break
			}
		}
	}
	return changes
}

// History iterates over the changes in revision order. The bytes of a change are valid only until
// the next one.
func (e *Export) History() iter.Seq2[Change, error] {
	return func(yield func(Change, error) bool) {
		values := e.db.values(e.data)
		defer values.close()
		for _, c := range e.changes {
			r, err := values.read(c.Revision)
			if err != nil {
				yield(Change{}, fmt.Errorf("read history: %w", err))
				return
			}
			if !yield(Change{Sub: int64(r.Sub), Deleted: r.deleted(), KV: r.keyValue()}, nil) {
				return
			}
		}
	}
}

// Outline is History without the values: each is replaced by zeros of the same length. It does no
// disk I/O.
func (e *Export) Outline() iter.Seq2[Change, error] {
	return func(yield func(Change, error) bool) {
		var zeros []byte
		for _, c := range e.changes {
			zeros = slices.Grow(zeros, c.version.Size())
			if !yield(Change{Sub: int64(c.Sub), Deleted: c.version.Deleted(), KV: keyValue(c.version, zeros[:c.version.Size()])}, nil) {
				return
			}
		}
	}
}

// Leases returns the leases, without their keys.
func (s *Snapshot) Leases() ([]lease.Lease, error) { return readLeases(s.data) }

// CompactRevision returns the oldest revision that can be read.
func (s *Snapshot) CompactRevision() kv.Revision { return s.floor }

// Import is a state that comes from another kind of store.
type Import struct {
	Changes         iter.Seq2[Change, error] // in revision order
	Leases          []lease.Lease
	CompactRevision kv.Revision
	// Skip advances the revision past the last change by this amount and compacts up to there. A
	// client that saw later revisions of the old store then never sees them reused for other
	// changes.
	Skip kv.Revision
}

// WriteTo writes the state in the format that Restore reads, with an applied index of 0. It keeps
// the latest revision of every key in memory while it runs.
func (i *Import) WriteTo(w io.Writer) (int64, error) {
	n, err := writeStream(w, i.write)
	if err != nil {
		return n, fmt.Errorf("import: %w", err)
	}
	return n, nil
}

func (i *Import) write(out *stream) error {
	if most := kv.Revision(math.MaxInt64 / 2); i.Skip > most {
		return fmt.Errorf("cannot advance the revision by %d, because it would overflow: choose at most %d", i.Skip, most)
	}
	s := state{revision: 1, floor: i.CompactRevision}
	present := map[string]index.Revision{}
	for c, err := range i.Changes {
		if err != nil {
			return err
		}
		r := record{
			Revision: index.Revision{Main: c.KV.ModRevision, Sub: uint32(c.Sub)},
			replaced: present[string(c.KV.Key)],
			key:      c.KV.Key,
		}
		if r.Main < s.revision {
			return fmt.Errorf("revision %d comes after %d", r.Main, s.revision)
		}
		s.revision = r.Main
		if c.Deleted {
			delete(present, string(r.key))
		} else {
			present[string(r.key)] = r.Revision
			r.create, r.number, r.lease, r.value = c.KV.CreateRevision, c.KV.Version, c.KV.Lease, c.KV.Value
		}
		key := appendHistoryKey(nil, r.Revision)
		if err := out.pair(key, seal(key, r.append(nil))); err != nil {
			return err
		}
	}
	for _, l := range i.Leases {
		key := leaseKey(l.ID)
		if err := out.pair(key, sealNumbers(key, uint64(l.ID), uint64(l.TTL), uint64(l.Remaining))); err != nil {
			return err
		}
	}
	s.revision = max(s.revision, s.floor)
	if i.Skip > 0 {
		s.revision += i.Skip
		s.floor = s.revision
	}
	return out.pair(keyState, s.value())
}
