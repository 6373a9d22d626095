package store

import (
	"iter"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/store/index"
)

// Scan is the answer to a range whose values are fetched while it is read. It holds 8 bytes for each key, however large the values are, and no
// compaction takes them away until it is closed. One goroutine at a time may use it.
type Scan struct {
	Summary kv.RangeResponse // without KVs

	store    *Store
	reader   reader
	disk     *pebble.Snapshot
	versions []*index.Version
	keysOnly bool
}

// Scan is Range for answers that may be large. The caller has to close the result, also before the store can close.
func (s *Store) Scan(request *kv.RangeRequest) (*Scan, error) {
	scan := &Scan{store: s, keysOnly: request.KeysOnly}
	err := s.read(request, func(r reader) error {
		scan.Close()   // an attempt that was overtaken
		r.db.acquire() // cannot fail: read has it
		scan.reader, scan.disk = r, r.db.NewSnapshot()
		scan.reader.keys = index.View{} // a slow reader must not keep an old index alive
		found, err := r.find(request)
		scan.Summary, scan.versions = kv.RangeResponse{Revision: r.revision, Count: found.count, More: found.more}, found.versions
		return err
	})
	if err != nil {
		scan.Close()
		return nil, err
	}
	if len(scan.versions) > longScan && s.cache.Full() {
		scan.reader.passing = *passingBuffers.Get().(*[]byte)
	}
	return scan, nil
}

// longScan is the number of keys beyond which a scan pushes nothing out of the cache: who reads everything once would replace all that is in use.
const longScan = 1000

var passingBuffers = sync.Pool{New: func() any { return &[]byte{} }}

// Sizes goes through the keys without fetching their values, and tells how long each of those will be.
func (s *Scan) Sizes() iter.Seq2[kv.KeyValue, int] {
	return func(yield func(kv.KeyValue, int) bool) {
		for _, v := range s.versions {
			if !yield(keyValue(v, nil), s.size(v)) {
				return
			}
		}
	}
}

func (s *Scan) size(v *index.Version) int {
	if s.keysOnly {
		return 0
	}
	return v.Size()
}

// A part of a scan ends after so many keys or bytes of values. The more it has, the more of its cold values share a block of the disk.
const (
	partKeys  = 1 << 14
	partBytes = 4 << 20
)

// Next returns the next keys with their values, in the memory of buffer if that is enough; none at the end. The values are valid until the next call.
func (s *Scan) Next(buffer []kv.KeyValue) ([]kv.KeyValue, error) {
	n := 0
	for bytes := 0; n < min(len(s.versions), partKeys) && bytes < partBytes; n++ {
		bytes += s.size(s.versions[n])
	}
	s.reader.passing = s.reader.passing[:0]
	kvs, err := s.reader.fetch(s.disk, buffer[:0], s.versions[:n], s.keysOnly)
	if err != nil {
		return nil, s.store.broken(err)
	}
	s.versions = s.versions[n:]
	return kvs, nil
}

// Close lets go of the state. Further calls do nothing.
func (s *Scan) Close() {
	if s.disk != nil {
		_ = s.disk.Close() // Pebble's never fails
		s.reader.db.release()
		s.disk = nil
		if buffer := s.reader.passing; buffer != nil {
			passingBuffers.Put(&buffer)
		}
	}
}
