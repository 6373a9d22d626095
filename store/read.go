package store

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/store/cache"
	"github.com/xebec-io/xebec/store/index"
)

// errGone means that a value is no longer in the database. Either a concurrent compaction removed
// it, or the disk lost it.
var errGone = errors.New("the value is gone")

// reader reads one state: either a published view or the one that is being written.
type reader struct {
	view
	cache   *cache.Cache
	pending []change // values that are not in the database yet
	// passing, if not nil, is a buffer for values read from disk, which then bypass the cache. They
	// are valid until the buffer is reused.
	passing []byte
}

// Range reads from this member's local state. It never waits for Apply.
func (s *Store) Range(request *kv.RangeRequest) (response *kv.RangeResponse, err error) {
	err = s.read(request, func(r reader) error {
		if request.Uncached {
			r.passing = []byte{}
		}
		response, err = r.Range(request)
		return err
	})
	if err != nil {
		return nil, err
	}
	return response, nil
}

// ReadTxn runs a transaction whose operations are all ranges on this member's local state.
func (s *Store) ReadTxn(request *kv.TxnRequest) (response *kv.TxnResponse, err error) {
	if !OnlyRanges(request) {
		return nil, errors.New("a transaction with other operations than ranges must be applied")
	}
	s.metrics.txns.Inc()
	err = s.read(&kv.RangeRequest{}, func(r reader) error {
		if r.incomplete {
			return ErrIncomplete
		}
		p, err := r.judge(request)
		if err == nil {
			err = s.check(&r, &p)
		}
		if err != nil {
			return err
		}
		response = &kv.TxnResponse{Revision: r.revision, Succeeded: p.succeeded, Responses: make([]kv.OpResponse, len(p.ops))}
		for i, op := range p.ops {
			response.Responses[i].Range, err = r.Range(op.Range)
			if at := op.Range.Revision; at > 0 && at < s.CompactRevision() { // compacted during the read
				return kv.ErrCompacted
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return response, nil
}

// OnlyRanges reports whether all operations of a transaction are ranges.
func OnlyRanges(r *kv.TxnRequest) bool {
	other := func(o kv.Op) bool { return o.Range == nil }
	return !slices.ContainsFunc(r.Then, other) && !slices.ContainsFunc(r.Else, other)
}

// read calls f with the newest state. If a concurrent compaction invalidates a read of the current
// revision, it retries.
func (s *Store) read(request *kv.RangeRequest, f func(reader) error) error {
	for {
		v, err := s.acquire()
		if err != nil {
			return err
		}
		err = f(reader{view: *v, cache: s.cache})
		v.db.release()
		s.metrics.ranges.Inc()

		// A compaction during the read may have removed versions that the read needed.
		rev := request.Revision
		if rev <= 0 {
			rev = v.revision
		}
		if now := s.view.Load(); now.floor > rev {
			if request.Revision > 0 {
				return kv.ErrCompacted
			}
			continue // the request is for the current revision, so retry with the newer state
		}
		if err != nil && !errors.Is(err, kv.ErrCompacted) && !errors.Is(err, kv.ErrFutureRevision) && !errors.Is(err, ErrIncomplete) {
			s.fail(err) // the disk can no longer be trusted
		}
		return err
	}
}

// readable returns an error if rev is compacted or in the future, or the store is incomplete.
func (v *view) readable(rev kv.Revision) error {
	switch {
	case v.incomplete:
		return ErrIncomplete
	case rev == 0:
		return nil
	case rev > v.revision:
		return kv.ErrFutureRevision
	case rev < v.floor:
		return kv.ErrCompacted
	}
	return nil
}

// Range executes the request.
func (r *reader) Range(q *kv.RangeRequest) (*kv.RangeResponse, error) {
	found, err := r.find(q)
	if err != nil {
		return nil, err
	}
	response := &kv.RangeResponse{Revision: r.revision, Count: found.count, More: found.more}
	if response.KVs, err = r.fetch(r.db, nil, found.versions, q.KeysOnly); err != nil {
		return nil, err
	}
	return response, nil
}

// selection is the keys of a response, before their values are fetched.
type selection struct {
	versions []*index.Version
	count    int64
	more     bool
}

// find selects the keys from the index. Unlike etcd, it counts a span's keys without visiting them.
func (r *reader) find(q *kv.RangeRequest) (found selection, err error) {
	rev := max(q.Revision, 0)
	if err := r.readable(rev); err != nil {
		return found, err
	}
	if rev == 0 {
		rev = r.revision
	}
	if q.Single() {
		if v := r.keys.Get(q.Key, rev); v != nil {
			found.count = 1
			if !q.CountOnly && within(q, v) {
				found.versions = []*index.Version{v}
			}
		}
		return found, nil
	}
	found.count = int64(r.keys.Count(q.Span, rev))
	switch {
	case q.CountOnly || found.count == 0:
	case q.SortTarget == kv.SortByKey:
		found.versions, found.more = page(r.keys, *q, rev, found.count)
		if !q.KeysOnly {
			index.Prefetch(found.versions[:min(len(found.versions), partKeys)])
		}
	default:
		found.versions, found.more, err = r.sorted(*q, rev)
	}
	return found, err
}

// fetch appends the versions and their values to kvs. Values that are not in memory are read
// together at the end.
func (r *reader) fetch(disk pebble.Reader, kvs []kv.KeyValue, versions []*index.Version, keysOnly bool) ([]kv.KeyValue, error) {
	kvs = slices.Grow(kvs, len(versions))
	var cold []coldValue
	for _, v := range versions {
		var value []byte
		if !keysOnly {
			var ok bool
			if value, ok = r.inMemory(v); !ok {
				cold = append(cold, coldValue{place(v), len(kvs)})
			}
		}
		kvs = append(kvs, keyValue(v, value))
	}
	return kvs, r.load(disk, cold, kvs)
}

// page returns keys in key order, up to the limit, and whether there are more. Like sorted, it
// takes its arguments by value: whatever the loop captures escapes to the heap, and single-key
// reads should not pay for that.
func page(view index.View, q kv.RangeRequest, rev kv.Revision, count int64) (versions []*index.Version, more bool) {
	keys := view.All(q.Span, rev)
	if q.SortOrder == kv.SortDescend {
		keys = view.Backward(q.Span, rev)
	}
	limit := count
	if q.Limit > 0 {
		limit = min(count, q.Limit)
	}
	versions = make([]*index.Version, 0, min(limit, 1<<16)) // revision filters may match only a few of many keys
	for v := range keys {
		if !within(&q, v) {
			continue
		}
		if int64(len(versions)) == limit {
			return versions, true
		}
		versions = append(versions, v)
	}
	return versions, false
}

// sorted returns keys ordered by another field, up to the limit, and whether there are more.
func (r reader) sorted(q kv.RangeRequest, rev kv.Revision) (versions []*index.Version, more bool, err error) {
	type found struct {
		value []byte // set only when sorting by value
		*index.Version
	}
	var all []found
	for v := range r.keys.All(q.Span, rev) {
		if !within(&q, v) {
			continue
		}
		f := found{Version: v}
		if q.SortTarget == kv.SortByValue {
			if f.value, err = r.value(v); err != nil {
				return nil, false, err
			}
		}
		all = append(all, f)
	}
	slices.SortStableFunc(all, func(a, b found) int {
		if q.SortOrder == kv.SortDescend {
			a, b = b, a
		}
		switch q.SortTarget {
		case kv.SortByVersion:
			return cmp.Compare(a.Number(), b.Number())
		case kv.SortByCreate:
			return cmp.Compare(a.Create(), b.Create())
		case kv.SortByMod:
			return cmp.Compare(a.Main(), b.Main())
		case kv.SortByValue:
			return bytes.Compare(a.value, b.value)
		}
		return 0
	})
	if q.Limit > 0 && int64(len(all)) > q.Limit {
		all, more = all[:q.Limit], true
	}
	for _, f := range all {
		versions = append(versions, f.Version)
	}
	return versions, more, nil
}

// within reports whether a version passes the request's revision filters.
func within(q *kv.RangeRequest, v *index.Version) bool {
	return (q.MinModRevision == 0 || v.Main() >= q.MinModRevision) &&
		(q.MaxModRevision == 0 || v.Main() <= q.MaxModRevision) &&
		(q.MinCreateRevision == 0 || v.Create() >= q.MinCreateRevision) &&
		(q.MaxCreateRevision == 0 || v.Create() <= q.MaxCreateRevision)
}

// value returns the value of a version: from memory, or else from disk.
func (r *reader) value(v *index.Version) ([]byte, error) {
	if value, ok := r.inMemory(v); ok {
		return value, nil
	}
	var found [1]kv.KeyValue
	err := r.load(r.db, []coldValue{{placed: place(v)}}, found[:])
	return found[0].Value, err
}

func (r *reader) inMemory(v *index.Version) ([]byte, bool) {
	if value, ok := v.Value(); ok {
		return value, true
	}
	return pendingValue(r.pending, v)
}

// coldValue is a value that must be read from disk, and its position in the response.
type coldValue struct {
	placed
	at int
}

// load reads values from disk into their positions. It reads in revision order, which is the order
// on disk, so a large list with a cold cache is read almost sequentially.
func (r *reader) load(disk pebble.Reader, cold []coldValue, into []kv.KeyValue) error {
	if len(cold) == 0 {
		return nil
	}
	slices.SortFunc(cold, func(a, b coldValue) int { return a.Compare(b.Revision) })
	values := r.db.values(disk)
	defer values.close()
	for _, c := range cold {
		stored, err := values.read(c.Revision)
		if err != nil {
			return err
		}
		if r.passing != nil {
			r.passing = append(r.passing, stored.value...)
			into[c.at].Value = r.passing[len(r.passing)-len(stored.value):]
			continue
		}
		value := bytes.Clone(stored.value)
		r.cache.Add(c.version, value)
		into[c.at].Value = value
	}
	return nil
}
