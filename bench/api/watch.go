package api

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/bench"
)

const (
	writers = 8
	// stamp precedes the writer's number in a changed pod, so that watchers need not decode the
	// pod.
	stamp    = "changed-by-writer-"
	maxEvent = 16 << 10
)

// fanOut measures watch fan-out. Each writer changes a pod, waits until every watcher has seen the
// change, and changes the next. An operation is one event at one watcher, and its latency counts
// from when the change was sent.
func fanOut(watchers int) load {
	return func(ctx context.Context, c *cluster) (bench.Sample, error) {
		var reading sync.WaitGroup
		defer reading.Wait()
		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		a := newAudience(watchers)
		var now corev1.PodList
		if err := c.client(0).do(ctx, request{path: podsPath + "?limit=1", into: &now}); err != nil {
			return bench.Sample{}, err
		}
		for i := range watchers {
			events, err := c.client(i).open(ctx, request{path: podsPath + "?watch=true&resourceVersion=" + now.ResourceVersion})
			if err != nil {
				return bench.Sample{}, err
			}
			reading.Go(func() {
				defer events.Close()
				cancel(fmt.Errorf("watcher %d: %w", i, a.read(events)))
			})
		}
		return c.servers.Measure(func() (bench.Outcome, error) {
			_, err := work(ctx, c.workers(writers), c.duration, 1, a.change)
			all := slices.Concat(a.latencies[:]...)
			return bench.Outcome{Operations: len(all), Latencies: all}, err
		})
	}
}

// audience collects, for each writer, the times at which the watchers saw its change.
type audience struct {
	seen      [writers]chan time.Time // with room for all watchers
	latencies [writers][]time.Duration
}

func newAudience(watchers int) *audience {
	a := &audience{}
	for i := range a.seen {
		a.seen[i] = make(chan time.Time, watchers)
	}
	return a
}

// change patches a pod and waits for all watchers.
func (a *audience) change(ctx context.Context, w *worker) error {
	sent := time.Now()
	patch := fmt.Sprintf(`{"metadata":{"annotations":{"stamp":"%s%d at %d"}}}`, stamp, w.id, sent.UnixNano())
	if err := w.do(ctx, request{method: http.MethodPatch, path: w.pod(), patch: patch}); err != nil {
		return err
	}
	for range cap(a.seen[w.id]) {
		select {
		case at := <-a.seen[w.id]:
			a.latencies[w.id] = append(a.latencies[w.id], at.Sub(sent))
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// read consumes one watch of length-prefixed events, and returns why it ended.
func (a *audience) read(events io.Reader) error {
	in := bufio.NewReaderSize(events, maxEvent)
	for {
		length, err := in.Peek(4)
		if err != nil {
			return err
		}
		event, err := in.Peek(4 + int(binary.BigEndian.Uint32(length)))
		if err != nil {
			return err
		}
		_, writer, _ := bytes.Cut(event, []byte(stamp))
		if len(writer) == 0 || writer[0]-'0' >= writers {
			return fmt.Errorf("an event of no writer: %.200q", event)
		}
		select {
		case a.seen[writer[0]-'0'] <- time.Now():
		default:
			return fmt.Errorf("more events than changes: %.200q", event)
		}
		in.Discard(len(event)) // cannot fail: it is in the buffer
	}
}
