package etcd

import (
	"context"
	"errors"
	"time"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/store"
)

// Watch watches a span for changes. It implements apiserver/storage.KV.
func (m *Member) Watch(_ context.Context, r kv.WatchRequest) (Watch, error) {
	w, err := m.store.Watch(r, nil)
	if err != nil {
		return nil, err
	}
	return watch{w}, nil
}

// Subscribe is like Watch, for callers that serve many watchers from one goroutine. ready is called
// when the watcher has new events after Poll found none. It must not block.
func (m *Member) Subscribe(r kv.WatchRequest, ready func()) (*store.Watcher, error) {
	return m.store.Watch(r, ready)
}

// Watch is a cursor over the changes to a span. Next blocks until there are changes. On an idle
// span it returns a progress notification every few seconds: a response without events, whose
// Revision says how far the watch has advanced. A Watch is not safe for concurrent use.
type Watch = interface {
	Next(context.Context) (kv.WatchResponse, error)
	Close()
}

// idleProgress is how often an idle watch reports its revision.
const idleProgress = 2 * time.Second

var errIdle = errors.New("nothing happened")

type watch struct{ *store.Watcher }

func (w watch) Next(ctx context.Context) (kv.WatchResponse, error) {
	waiting, cancel := context.WithTimeoutCause(ctx, idleProgress, errIdle)
	defer cancel()
	resp, err := w.Watcher.Next(waiting)
	if errors.Is(err, errIdle) {
		resp, _, err = w.Poll()
	}
	return resp, err
}
