package store

import (
	"context"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/store/watch"
)

// Watcher follows the changes to a span. It is not safe for concurrent use.
type Watcher struct {
	s        *Store
	cursor   *watch.Cursor
	interest watch.Interest
	wake     chan struct{} // holds a token if Next should poll again
	err      error         // set once the watch has ended
}

// Watch starts a watch. The caller pulls events with Poll or Next. Unread events stay in the
// store's history, so a slow watcher costs nothing.
//
// ready, if not nil, is called once after each Poll that found nothing, as soon as there are new
// events or an error. It runs on the goroutine that applies entries, so it must not block or use
// the Watcher.
func (s *Store) Watch(request kv.WatchRequest, ready func()) (*Watcher, error) {
	if s.events.Closed() {
		return nil, kv.ErrStopped
	}
	if s.view.Load().incomplete { // The permissions may not have arrived either.
		return nil, ErrIncomplete
	}
	w := &Watcher{
		s:        s,
		interest: watch.Interest{Span: request.Span, PrevKV: request.PrevKV, NoPut: request.NoPut, NoDelete: request.NoDelete},
		wake:     make(chan struct{}, 1),
	}
	w.cursor = s.events.Open(w.interest, max(request.Start, 0), func() {
		select {
		case w.wake <- struct{}{}:
		default:
		}
		if ready != nil {
			ready()
		}
	})
	if request.Start > 0 && request.Start < s.CompactRevision() {
		w.err = kv.ErrCompacted
	}
	return w, nil
}

// Poll returns the next events without blocking. It returns false if the watcher has seen
// everything up to the response's Revision.
//
// It may return true with no events, if a section of the history had no matching changes. The
// caller should then poll again.
//
// kv.ErrCompacted means that events were compacted before the watcher read them. A new watch can
// start at Store.CompactRevision. Any error ends the watch.
func (w *Watcher) Poll() (kv.WatchResponse, bool, error) {
	if w.err != nil {
		return kv.WatchResponse{}, false, w.err
	}
	events, revision, found, err := w.cursor.Poll()
	if found == watch.Gone {
		events, revision, err = w.s.history(&w.interest, w.cursor.Next(), revision)
		if err == nil {
			w.cursor.Advance(revision + 1)
		}
	}
	if err != nil {
		w.err = err
		return kv.WatchResponse{}, false, err
	}
	return kv.WatchResponse{Events: events, Revision: revision}, found != watch.Nothing, nil
}

// Next waits for the next events.
func (w *Watcher) Next(ctx context.Context) (kv.WatchResponse, error) {
	for {
		response, more, err := w.Poll()
		if err != nil || len(response.Events) > 0 {
			return response, err
		}
		if more {
			if ctx.Err() != nil {
				return kv.WatchResponse{}, context.Cause(ctx)
			}
			continue
		}
		select {
		case <-ctx.Done():
			return kv.WatchResponse{}, context.Cause(ctx)
		case <-w.wake:
		}
	}
}

// Close ends the watch.
func (w *Watcher) Close() { w.cursor.Close() }

// Limits on one read of the history. A revision is never split, even if it exceeds them.
const (
	historyChanges = 10_000
	historyBytes   = 1 << 20
)

// history reads the events that match i in the revisions [from, to] from disk, for a watcher that
// has fallen behind. It may stop early, and returns the last revision that it covered.
func (s *Store) history(i *watch.Interest, from, to kv.Revision) ([]kv.Event, kv.Revision, error) {
	v, err := s.acquire()
	if err != nil {
		return nil, 0, err
	}
	defer v.db.release()
	if v.incomplete {
		return nil, 0, ErrIncomplete
	}
	iterator, err := v.db.NewIter(&pebble.IterOptions{LowerBound: historyKey(from), UpperBound: historyKey(to + 1)})
	if err != nil {
		return nil, 0, s.broken(err)
	}
	defer iterator.Close()
	// The iterator is a consistent view as of its creation. If from is still not compacted, the
	// view contains everything from there on.
	if from < s.CompactRevision() {
		return nil, 0, kv.ErrCompacted
	}
	var (
		events      []kv.Event
		seen, bytes int
		last        kv.Revision
	)
	for ok := iterator.First(); ok; ok = iterator.Next() {
		r, err := parseRecord(iterator.Key(), iterator.Value())
		if err != nil {
			return nil, 0, s.broken(err)
		}
		if r.Main != last && (seen >= historyChanges || bytes >= historyBytes) {
			return events, last, nil
		}
		last = r.Main
		seen++
		event, interesting, err := s.event(v, i, &r)
		if err != nil {
			return nil, 0, s.broken(err)
		}
		if interesting {
			events = append(events, event)
			bytes += len(r.key) + len(r.value)
		}
	}
	if err := iterator.Error(); err != nil {
		return nil, 0, s.broken(err)
	}
	return events, to, nil
}

// event converts a record to an event, if it matches i. The record's bytes are copied.
func (s *Store) event(v *view, i *watch.Interest, r *record) (event kv.Event, interesting bool, err error) {
	if r.deleted() {
		event.Type = kv.EventDelete
	}
	if !i.Contains(r.key) || !i.Wants(event.Type) {
		return event, false, nil
	}
	event.KV = ownKeyValue(r)
	if i.PrevKV && r.replaced.Main > 0 && r.Main > s.CompactRevision() {
		values := v.db.values(v.db)
		defer values.close()
		if old, err := values.read(r.replaced); err == nil {
			event.PrevKV = new(ownKeyValue(&old))
		} else if !errors.Is(err, errGone) { // errGone: a concurrent compaction removed it
			return event, false, err
		}
	}
	return event, true, nil
}

func ownKeyValue(r *record) kv.KeyValue {
	pair := r.keyValue()
	pair.Key, pair.Value = append([]byte(nil), r.key...), append([]byte(nil), r.value...)
	return pair
}

// broken fails the store with err, unless err is kv.ErrStopped, and returns err.
func (s *Store) broken(err error) error {
	if !errors.Is(err, kv.ErrStopped) {
		s.fail(err)
	}
	return err
}
