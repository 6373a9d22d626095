package store

import (
	"iter"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/store/index"
)

// Scan is a streaming range response, whose values are fetched as it is read. It uses 8 bytes of
// memory per key regardless of the values' size, and compaction does not affect it until it is
// closed. It is not safe for concurrent use.
type Scan struct {
	Summary kv.RangeResponse // without KVs

	store    *Store
	reader   reader
	disk     *pebble.Snapshot
	versions []*index.Version
	keysOnly bool
}

// Scan is a streaming Range, for responses that may be large. The caller must close the result, and
// Store.Close blocks until then.
func (s *Store) Scan(request *kv.RangeRequest) (*Scan, error) {
	scan := &Scan{store: s, keysOnly: request.KeysOnly}
	err := s.read(request, func(r reader) error {
		scan.Close()   // release an earlier attempt that a compaction invalidated
		r.db.acquire() // cannot fail: read holds a reference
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
	if len(scan.versions) > longScan && !s.cache.Fits(scan.versions) {
		scan.reader.passing = *passingBuffers.Get().(*[]byte)
	}
	return scan, nil
}

// longScan is the number of keys above which a scan bypasses a cache that it does not fit in. One read
// of everything would otherwise evict the working set.
const longScan = 1000

var passingBuffers = sync.Pool{New: func() any { return &[]byte{} }}

// Sizes iterates over the keys and the lengths of their values, without fetching the values.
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

// Limits on the keys and value bytes that one call of Next returns. The larger a batch is, the more
// of its uncached values share a disk block.
const (
	partKeys  = 1 << 14
	partBytes = 4 << 20
)

// Next returns the next batch of keys and values, reusing buffer if it is large enough. The batch
// is empty at the end. The values are valid until the next call.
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

// Close releases the scan's snapshot. Further calls do nothing.
func (s *Scan) Close() {
	if s.disk != nil {
		_ = s.disk.Close() // never fails
		s.reader.db.release()
		s.disk = nil
		if buffer := s.reader.passing; buffer != nil {
			passingBuffers.Put(&buffer)
		}
	}
}
