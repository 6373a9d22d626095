package changelog

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/codec"
)

const (
	pageSize = 2000
	// viewCacheBytes bounds each of a view's two caches.
	viewCacheBytes = 2 << 20
)

// View reads the log and the objects at one revision. It is not safe for concurrent use.
type View struct {
	Revision kv.Revision
	// Begins is the time since which the log is complete. It is zero if there is no log.
	Begins time.Time
	// Dropped is the highest revision that may have no entry and no gap.
	Dropped kv.Revision

	log            *Log
	guard          kv.Revision // the mod revision of beginsKey
	values, images byteCache
}

// View returns a view that has every change acknowledged before the call.
func (l *Log) View(ctx context.Context) (*View, error) {
	resp, err := l.KV.Range(ctx, &kv.RangeRequest{Span: kv.Span{Key: []byte(beginsKey)}})
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", beginsKey, err)
	}
	v := &View{Revision: resp.Revision, log: l}
	if len(resp.KVs) > 0 {
		v.guard = resp.KVs[0].ModRevision
		var micros int64
		if _, err := fmt.Sscan(string(resp.KVs[0].Value), &micros, &v.Dropped); err == nil { // or else Archive starts anew
			v.Begins = time.UnixMicro(micros).UTC()
		}
	}
	return v, nil
}

// Filter selects entries. Its zero value selects all.
type Filter struct {
	Namespace string
	Streams   func(Stream) bool
	Names     map[string]bool // A stream's gaps match every name.
	Since     time.Time       // exclusive
	From      kv.Revision     // inclusive
}

func (f *Filter) span(root string) kv.Span {
	if f.Namespace != "" {
		root += f.Namespace + "/"
	}
	return kv.Prefix([]byte(root))
}

func (f *Filter) selects(s Stream, t time.Time, r kv.Revision) bool {
	return t.After(f.Since) && r >= f.From && (f.Streams == nil || f.Streams(s))
}

func (f *Filter) matches(e *Entry) bool {
	return (f.Names == nil || e.Name == "" || f.Names[e.Name]) && f.selects(e.Stream, e.Time, e.Revision)
}

// Scan visits the entries that match, roughly from the newest to the oldest. visit may raise f.From.
// A segment that is damaged or cannot be decrypted appears as a gap.
func (v *View) Scan(ctx context.Context, f *Filter, visit func(Entry) error) error {
	err := v.each(ctx, kv.RangeRequest{Span: f.span(journalPrefix)}, func(pair kv.KeyValue) error {
		if e, err := parseRecord(pair); err == nil && f.matches(&e) {
			return visit(e)
		}
		return nil
	})
	if err != nil {
		return err
	}
	segments, err := v.segments(ctx, f)
	if err != nil {
		return err
	}
	slices.SortFunc(segments, func(a, b *segment) int { return cmp.Compare(b.revision, a.revision) })
	for _, s := range segments {
		if s.revision < f.From {
			break
		}
		entries, err := v.entries(ctx, s)
		if errors.Is(err, errDamaged) {
			entries, err = []Entry{s.gap()}, nil
		}
		for i := 0; err == nil && i < len(entries); i++ {
			if f.matches(&entries[i]) {
				err = visit(entries[i])
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Before returns the stored value that a change replaced, or nil if there was none or it is not kept.
func (v *View) Before(ctx context.Context, e Entry) ([]byte, error) {
	switch {
	case e.Verb == Create || e.Verb == Gap:
		return nil, nil
	case e.segment == nil:
		return v.replaced(ctx, e.objectKey(e.Name), e.Revision)
	}
	images, err := v.images.get(e.segment, func() ([]byte, error) {
		value, err := v.value(ctx, e.segment)
		return v.log.codec.images(value), err
	})
	return e.imageIn(images), err
}

func (v *View) replaced(ctx context.Context, key []byte, revision kv.Revision) ([]byte, error) {
	if v.log.Replaced != nil {
		// A value that could not be decrypted when it was cached may be readable now.
		if value := v.log.Replaced(key, revision); value != nil && !bytes.HasPrefix(value, []byte(codec.Encrypted)) {
			return value, nil
		}
	}
	pair, err := v.get(ctx, key, revision-1)
	if errors.Is(err, kv.ErrCompacted) {
		return nil, nil
	}
	return pair.Value, err
}

// Current returns an object from the store. Its value is nil if there is none.
func (v *View) Current(ctx context.Context, s Stream, name string) (kv.KeyValue, error) {
	return v.get(ctx, s.objectKey(name), v.Revision)
}

// segments returns those that may have matching entries, by stream and then by revision.
func (v *View) segments(ctx context.Context, f *Filter) (found []*segment, err error) {
	// The first byte spares most lookups in the map.
	var first [256]bool
	tags := map[tag]bool{tagOf(""): true}
	for name := range f.Names {
		tags[tagOf(name)] = true
	}
	for t := range tags {
		first[t[0]] = true
	}
	err = v.each(ctx, kv.RangeRequest{Span: f.span(SegmentPrefix), KeysOnly: true}, func(pair kv.KeyValue) error {
		s, ok := parseSegmentKey(pair.Key)
		if ok && (f.Names == nil || s.has(func(t tag) bool { return first[t[0]] && tags[t] })) && f.selects(s.Stream, s.time, s.revision) {
			found = append(found, s)
		}
		return nil
	})
	return found, err
}

func (v *View) entries(ctx context.Context, s *segment) ([]Entry, error) {
	value, err := v.value(ctx, s)
	if err != nil {
		return nil, err
	}
	return v.log.codec.entries(s, value)
}

func (v *View) items(ctx context.Context, s *segment) ([]item, error) {
	entries, err := v.entries(ctx, s)
	items := make([]item, len(entries))
	for i := 0; err == nil && i < len(entries); i++ {
		items[i].Entry = entries[i]
		items[i].image, err = v.Before(ctx, entries[i])
	}
	return items, err
}

func (v *View) value(ctx context.Context, s *segment) ([]byte, error) {
	return v.values.get(s, func() ([]byte, error) {
		pair, err := v.get(ctx, s.key, v.Revision)
		return pair.Value, err
	})
}

func (v *View) get(ctx context.Context, key []byte, at kv.Revision) (kv.KeyValue, error) {
	resp, err := v.read(ctx, kv.RangeRequest{Span: kv.Span{Key: key}, Revision: at})
	if err != nil || len(resp.KVs) == 0 {
		return kv.KeyValue{}, err
	}
	return resp.KVs[0], nil
}

// each reads a range page by page.
func (v *View) each(ctx context.Context, r kv.RangeRequest, visit func(kv.KeyValue) error) error {
	r.Revision, r.Limit = v.Revision, pageSize
	for {
		resp, err := v.read(ctx, r)
		for i := 0; err == nil && i < len(resp.KVs); i++ {
			err = visit(resp.KVs[i])
		}
		if err != nil || !resp.More {
			return err
		}
		r.Key = append(bytes.Clone(resp.KVs[len(resp.KVs)-1].Key), 0)
	}
}

// read needs no quorum, unless it reaches a member of an external store that lacks the revision.
func (v *View) read(ctx context.Context, r kv.RangeRequest) (*kv.RangeResponse, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	r.Serializable, r.Uncached = true, true
	resp, err := v.log.KV.Range(ctx, &r)
	if errors.Is(err, kv.ErrFutureRevision) {
		r.Serializable = false
		return v.log.KV.Range(ctx, &r)
	}
	return resp, err
}

// byteCache holds bytes for segments, and is emptied when it is full.
type byteCache struct {
	values map[string][]byte
	size   int
}

func (c *byteCache) get(s *segment, load func() ([]byte, error)) ([]byte, error) {
	if value, ok := c.values[string(s.key)]; ok {
		return value, nil
	}
	value, err := load()
	if err != nil {
		return nil, err
	}
	if c.size += len(value); c.values == nil || c.size > viewCacheBytes {
		c.values, c.size = map[string][]byte{}, len(value)
	}
	c.values[string(s.key)] = value
	return value, nil
}
