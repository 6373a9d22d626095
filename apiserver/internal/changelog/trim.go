package changelog

import (
	"context"
	"errors"
	"math"
	"time"
)

// Trim deletes what has expired, merges small segments, and evicts until the log fits its limit.
func (l *Log) Trim(ctx context.Context) error {
	l.archived.Store(0)
	step := func(change func(*edit, []*segment) error) error {
		return l.edit(ctx, func(e *edit) error {
			all, err := e.segments(ctx, &Filter{})
			if err != nil {
				return err
			}
			return change(e, all)
		})
	}
	expireErr := step(func(e *edit, all []*segment) error { return e.expire(ctx, all, time.Now().Add(-l.Retention)) })
	mergeErr := step(func(e *edit, all []*segment) error { return e.merge(ctx, all) })
	var err error
	for size := int64(math.MaxInt64); size > l.MaxBytes && err == nil; {
		previous := size
		err = step(func(e *edit, all []*segment) error {
			if size = l.measure(all); size <= l.MaxBytes {
				return nil
			}
			l.metrics.evictions.Inc()
			plan := planEviction(all, l.MaxBytes/slack)
			if size == previous && plan.thin != nil { // Thinning has freed nothing.
				plan = eviction{drop: plan.thin}
			}
			return e.evict(ctx, all, plan)
		})
	}
	return errors.Join(expireErr, mergeErr, err)
}

func (l *Log) measure(all []*segment) (size int64) {
	entries := 0
	for _, s := range all {
		size, entries = size+s.cost(), entries+s.len()
	}
	l.metrics.size.Set(float64(size))
	l.metrics.entries.Set(float64(entries))
	return size
}

// expire deletes the segments that have nothing after a time.
func (e *edit) expire(ctx context.Context, all []*segment, until time.Time) error {
	for _, s := range all {
		if !s.time.After(until) {
			e.Begins, e.Dropped = later(e.Begins, s.time), max(e.Dropped, s.revision)
			if err := e.replace(ctx, [][]byte{s.key}, nil); err != nil {
				return err
			}
		}
	}
	return nil
}

// merge combines neighbours that fit into one segment. A segment expires as a whole, so they must be
// of the same seventh of the retention.
func (e *edit) merge(ctx context.Context, all []*segment) error {
	period := func(s *segment) time.Time { return s.time.Truncate(e.log.Retention / 7) }
	for len(all) > 0 {
		n, entries, raw := 1, all[0].len(), all[0].raw
		for ; n < len(all) && all[n].Stream == all[0].Stream && period(all[n]).Equal(period(all[0])); n++ {
			if entries, raw = entries+all[n].len(), raw+all[n].raw; !fits(entries, raw) {
				break
			}
		}
		if n > 1 {
			if err := e.rewrite(ctx, all[:n], nil); err != nil {
				return err
			}
		}
		all = all[n:]
	}
	return nil
}

// rewrite packs segments anew, with gaps in place of the first entries that surplus counts. It leaves
// those that it cannot read: their encryption key may come back.
func (e *edit) rewrite(ctx context.Context, segments []*segment, surplus map[tag]int) error {
	out := segmentWriter{edit: e}
	for _, s := range segments {
		items, err := e.items(ctx, s)
		if errors.Is(err, errDamaged) {
			continue
		} else if err != nil {
			return err
		}
		for i, old := range items {
			if surplus[s.tag(i)] > 0 {
				surplus[s.tag(i)]--
				items[i] = item{Entry: Entry{Stream: s.Stream, Verb: Gap, Name: old.Name, Kind: old.Kind, Revision: old.Revision, Time: old.Time}}
			}
		}
		if err := out.replace(ctx, s.key, withoutRepeatedGaps(items)...); err != nil {
			return err
		}
	}
	return out.flush(ctx)
}

func (e *edit) evict(ctx context.Context, all []*segment, plan eviction) error {
	switch {
	case plan.thin != nil:
		return e.rewrite(ctx, plan.thin, plan.surplus)
	case plan.drop == nil:
		return e.expire(ctx, all, plan.until)
	}
	out := segmentWriter{edit: e}
	for _, s := range plan.drop {
		if err := out.replace(ctx, s.key, item{Entry: s.gap()}); err != nil {
			return err
		}
	}
	return out.flush(ctx)
}
