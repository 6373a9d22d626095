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

// errGone: a value is not in the database any more. Either a compaction overtook the reader, or the disk lost it.
var errGone = errors.New("the value is gone")

// reader reads one state: a published one, or the one that is being written.
type reader struct {
	view
	cache   *cache.Cache
	pending []change // values that are not in the database yet
	// passing, if not nil, takes the values that come from disk in place of the cache. They are valid until it is used again.
	passing []byte
}

// Range answers from this member's state. It takes no lock and never waits for Apply.
func (s *Store) Range(request *kv.RangeRequest) (response *kv.RangeResponse, err error) {
	err = s.read(request, func(r reader) error {
		response, err = r.Range(request)
		return err
	})
	if err != nil {
		return nil, err
	}
	return response, nil
}

// read calls f with the newest state, until no compaction has overtaken it.
func (s *Store) read(request *kv.RangeRequest, f func(reader) error) error {
	for {
		v, err := s.acquire()
		if err != nil {
			return err
		}
		err = f(reader{view: *v, cache: s.cache})
		v.db.release()
		s.metrics.ranges.Inc()

		// While we read, a compaction may have removed versions that we should have seen.
		rev := request.Revision
		if rev <= 0 {
			rev = v.revision
		}
		if now := s.view.Load(); now.floor > rev {
			if request.Revision > 0 {
				return kv.ErrCompacted
			}
			continue // the newest state was asked for, and there is a newer one
		}
		if err != nil && !errors.Is(err, kv.ErrCompacted) && !errors.Is(err, kv.ErrFutureRevision) {
			s.fail(err) // the disk cannot be trusted any more
		}
		return err
	}
}

// readable returns why a revision cannot be read, or nil.
func (v *view) readable(rev kv.Revision) error {
	switch {
	case rev == 0:
		return nil
	case rev > v.revision:
		return kv.ErrFutureRevision
	case rev < v.floor:
		return kv.ErrCompacted
	}
	return nil
}

// Range answers the request.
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

// selection is the keys of an answer, before their values are fetched.
type selection struct {
	versions []*index.Version
	count    int64
	more     bool
}

// find asks the index. Where etcd looks at every key of the span, this counts without visiting.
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

// fetch appends the versions with their values. Those that are not in memory are read at the end, together.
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

// page returns keys in their own order, up to the limit, and whether there are more. It takes copies, as sorted does: what the loop
// sees lives on the heap, and the read of a single key should not pay for that.
func page(view index.View, q kv.RangeRequest, rev kv.Revision, count int64) (versions []*index.Version, more bool) {
	keys := view.All(q.Span, rev)
	if q.SortOrder == kv.SortDescend {
		keys = view.Backward(q.Span, rev)
	}
	limit := count
	if q.Limit > 0 {
		limit = min(count, q.Limit)
	}
	versions = make([]*index.Version, 0, min(limit, 1<<16)) // a bound on the revisions may leave few of very many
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

// sorted returns keys in the order of another field, up to the limit, and whether there are more.
func (r reader) sorted(q kv.RangeRequest, rev kv.Revision) (versions []*index.Version, more bool, err error) {
	type found struct {
		value []byte // only to sort by it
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

// within reports whether a version meets the request's bounds.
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

// coldValue is a value that has to be read from disk, and its place in the answer.
type coldValue struct {
	placed
	at int
}

// load reads values from disk into their places. It goes through them in the order of the disk, which is that of their revisions: so
// a long list after a start is read almost sequentially.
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
