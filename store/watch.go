package store

import (
	"context"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/store/watch"
)

// Watcher follows the changes of a span. One goroutine at a time may use it.
type Watcher struct {
	s        *Store
	cursor   *watch.Cursor
	interest watch.Interest
	wake     chan struct{} // holds one token if Next should look again
	err      error         // the watch has ended
}

// Watch follows the changes that the request describes. The events are taken with Poll or Next; until then they wait in the
// store, at no cost to it.
//
// ready, if not nil, is called once after each Poll that found nothing, as soon as there is something: more events, or an error. It is
// called from the goroutine that applies, so it must not block and must not use the Watcher.
func (s *Store) Watch(request kv.WatchRequest, ready func()) (*Watcher, error) {
	if s.events.Closed() {
		return nil, kv.ErrStopped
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

// Poll returns what comes next, without waiting for it. It returns false if the watcher has seen everything up to
// the response's Revision.
//
// A response without events is possible also with true: then a part of the history held nothing of interest, and
// the caller should poll again.
//
// The error kv.ErrCompacted means that events were compacted away before the watcher had read them; Store.CompactRevision is where a new
// watch can begin. After an error the watch is over.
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

// Limits of one read of the history. A revision is never cut, even if it is larger.
const (
	historyChanges = 10_000
	historyBytes   = 1 << 20
)

// history reads from disk what an interest has missed, from one revision to another. It may stop earlier, and returns up to where it
// got.
func (s *Store) history(i *watch.Interest, from, to kv.Revision) ([]kv.Event, kv.Revision, error) {
	v, err := s.acquire()
	if err != nil {
		return nil, 0, err
	}
	defer v.db.release()
	iterator, err := v.db.NewIter(&pebble.IterOptions{LowerBound: historyKey(from), UpperBound: historyKey(to + 1)})
	if err != nil {
		return nil, 0, s.broken(err)
	}
	defer iterator.Close()
	// The iterator keeps what it saw when it was made. If nothing at from was compacted until now, all of it is there.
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

// event makes an event of a record, if it is one that the interest wants. The record's bytes are copied.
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
		} else if !errors.Is(err, errGone) { // else a compaction has overtaken us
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

// broken notes that the disk failed and returns the error.
func (s *Store) broken(err error) error {
	if !errors.Is(err, kv.ErrStopped) {
		s.fail(err)
	}
	return err
}
