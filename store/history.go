package store

import (
	"fmt"
	"io"
	"iter"

	"github.com/cockroachdb/pebble/v2"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/store/index"
	"github.com/xebec-io/xebec/store/lease"
)

// Change is one version of one key, as another store would keep it.
type Change struct {
	Sub     int64 // orders the changes of one revision
	Deleted bool
	KV      kv.KeyValue // of a deletion only Key and ModRevision
}

// History goes through everything that can still be read, in the order of the revisions. The bytes are valid until the next one.
func (s *Snapshot) History() iter.Seq2[Change, error] {
	return func(yield func(Change, error) bool) {
		garbage, err := s.garbage()
		if err != nil {
			yield(Change{}, fmt.Errorf("read history: %w", err))
			return
		}
		iterator, err := s.data.NewIter(&pebble.IterOptions{LowerBound: []byte{prefixHistory}, UpperBound: []byte{prefixHistory + 1}})
		if err != nil {
			yield(Change{}, fmt.Errorf("read history: %w", err))
			return
		}
		defer iterator.Close()
		for ok := iterator.First(); ok; ok = iterator.Next() {
			r, err := parseRecord(iterator.Key(), iterator.Value())
			if err != nil {
				yield(Change{}, fmt.Errorf("read history: %w", err))
				return
			}
			if _, ok := garbage[r.Revision]; ok {
				continue
			}
			c := Change{Sub: int64(r.Sub), Deleted: r.deleted(), KV: r.keyValue()}
			if c.Deleted {
				c.KV = kv.KeyValue{Key: r.key, ModRevision: r.Main}
			}
			if !yield(c, nil) {
				return
			}
		}
		if err := iterator.Error(); err != nil {
			yield(Change{}, fmt.Errorf("read history: %w", err))
		}
	}
}

// garbage returns the changes that the last compaction made unreadable and that the sweeper had not removed yet. The index cannot
// tell: it goes on forgetting versions while the snapshot is open.
func (s *Snapshot) garbage() (map[index.Revision]struct{}, error) {
	swept, err := readSwept(s.data)
	if err != nil {
		return nil, err
	}
	iterator, err := s.data.NewIter(&pebble.IterOptions{LowerBound: historyKey(swept), UpperBound: historyKey(s.floor + 1)})
	if err != nil {
		return nil, err
	}
	defer iterator.Close()
	garbage := map[index.Revision]struct{}{}
	for ok := iterator.First(); ok; ok = iterator.Next() {
		r, err := parseRecord(iterator.Key(), iterator.Value())
		if err != nil {
			return nil, err
		}
		garbage[r.replaced] = struct{}{}
		if r.deleted() {
			garbage[r.Revision] = struct{}{}
		}
	}
	return garbage, iterator.Error()
}

// Leases returns the leases, without their keys.
func (s *Snapshot) Leases() ([]lease.Lease, error) { return readLeases(s.data) }

// CompactRevision returns the oldest revision that can be read.
func (s *Snapshot) CompactRevision() kv.Revision { return s.floor }

// Import is a state that comes from another kind of store.
type Import struct {
	Changes         iter.Seq2[Change, error] // in the order of their revisions
	Leases          []lease.Lease
	CompactRevision kv.Revision
	// Skip leaves out revisions after the last change and compacts everything up to there, so that who knows more of the old store than
	// the changes tell does not see its revisions again with another meaning.
	Skip kv.Revision
}

// WriteTo writes the state in the format that Restore reads. No entry counts as applied in it. It remembers the revision of every
// key while it works.
func (i *Import) WriteTo(w io.Writer) (int64, error) {
	n, err := writeStream(w, i.write)
	if err != nil {
		return n, fmt.Errorf("import: %w", err)
	}
	return n, nil
}

func (i *Import) write(out *stream) error {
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
