package audit

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

// recorder remembers batches as they were sent.
type recorder struct {
	mu      sync.Mutex
	batches []string
	fails   bool
	slow    time.Duration
}

func (r *recorder) send(ctx context.Context, events [][]byte) error {
	select {
	case <-time.After(r.slow):
	case <-ctx.Done():
		return ctx.Err()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	var texts []string
	for _, e := range events {
		texts = append(texts, string(e))
	}
	r.batches = append(r.batches, strings.Join(texts, "+"))
	if r.fails {
		return errors.New("no")
	}
	return nil
}

func (r *recorder) sent() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.batches)
}

func start(t *testing.T, d Delivery, r *recorder) (*backend, func()) {
	t.Helper()
	a := &Auditor{metrics: newMetrics(prometheus.NewRegistry()), logger: slog.New(slog.DiscardHandler)}
	o, err := a.newBackend("test", d, r.send, func() error { return nil })
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- o.run(ctx) }()
	return o, func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
}

// A batch is sent when it is full or its first event has waited long enough. The rest is flushed at
// shutdown.
func TestBatches(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		r := &recorder{}
		o, stop := start(t, Delivery{Mode: Batch, BufferSize: 10, MaxSize: 3, MaxWait: time.Minute}, r)
		for _, e := range []string{"a", "b", "c", "d"} {
			if err := o.process([]byte(e)); err != nil {
				t.Error(err)
			}
		}
		time.Sleep(59 * time.Second)
		synctest.Wait()
		if got := strings.Join(r.sent(), " "); got != "a+b+c" {
			t.Errorf("before a minute: %s", got)
		}
		time.Sleep(2 * time.Second)
		synctest.Wait()
		o.process([]byte("e"))
		stop()
		if got := strings.Join(r.sent(), " "); got != "a+b+c d e" {
			t.Errorf("at the end: %s", got)
		}
		if err := o.process([]byte("f")); !errors.Is(err, errStopped) {
			t.Errorf("after the end: %v", err)
		}
	})
}

// A slow or stalled backend costs bounded memory and blocks no request.
func TestQueueIsBounded(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		r := &recorder{slow: time.Hour}
		o, stop := start(t, Delivery{Mode: Batch, BufferSize: 100, MaxSize: 1}, r)
		began, refused := time.Now(), 0
		for range 1000 {
			if o.process(make([]byte, 10)) != nil {
				refused++
			}
			synctest.Wait()
		}
		if refused < 1000-100-maxSending-2 || time.Since(began) > 0 {
			t.Errorf("of 1000 events %d were refused, in %s", refused, time.Since(began))
		}
		if o.process(make([]byte, maxQueued+1)) == nil {
			t.Error("one event may be larger than all that may wait")
		}
		stop() // does not wait for an hour
		if time.Since(began) > 2*drainTimeout {
			t.Errorf("the end took %s", time.Since(began))
		}
	})
}

func TestThrottle(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		r := &recorder{}
		o, stop := start(t, Delivery{Mode: Batch, BufferSize: 100, MaxSize: 1, QPS: 1, Burst: 3}, r)
		for i := range 10 {
			o.process(fmt.Append(nil, i))
		}
		time.Sleep(2500 * time.Millisecond)
		synctest.Wait()
		if len(r.sent()) != 5 {
			t.Errorf("%d batches in 2.5 seconds, want 3 at once and 2 more", len(r.sent()))
		}
		stop()
	})
}

func TestLostEventsAreCounted(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		r := &recorder{fails: true}
		o, stop := start(t, Delivery{Mode: Batch, BufferSize: 100, MaxSize: 2, MaxWait: time.Second}, r)
		for range 4 {
			o.process([]byte("x"))
		}
		stop()
		if got := testutil.ToFloat64(o.auditor.metrics.errors.WithLabelValues("test")); got != 4 {
			t.Errorf("%v events are counted as lost", got)
		}
	})
}

// Events that the throttle delays for too long at shutdown are dropped and counted.
func TestEndBeforeItsTurn(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		r := &recorder{}
		o, stop := start(t, Delivery{Mode: Batch, BufferSize: 100, MaxSize: 1, QPS: 0.01, Burst: 1}, r)
		for range 4 {
			o.process([]byte("x"))
		}
		synctest.Wait()
		stop()
		if got := testutil.ToFloat64(o.auditor.metrics.errors.WithLabelValues("test")); got != 3 || len(r.sent()) != 1 {
			t.Errorf("of 4 events %d were sent and %v are counted as lost", len(r.sent()), got)
		}
	})
}

func TestWithoutManagedFields(t *testing.T) {
	for text, want := range map[string]string{
		`{"a":1}`: `{"a":1}`,
		`{"kind":"Pod","metadata":{"managedFields":[{"x":1}],"name":"n"}}`:                                `{"kind":"Pod","metadata":{"name":"n"}}`,
		`{"items":[{"metadata":{"managedFields":[],"name":"n"}}],"kind":"PodList","metadata":{}}`:         `{"items":[{"metadata":{"name":"n"}}],"kind":"PodList","metadata":{}}`,
		`{"kind":"Table","rows":[{"cells":["n"],"object":{"metadata":{"managedFields":[],"name":"n"}}}]}`: `{"kind":"Table","rows":[{"cells":["n"],"object":{"metadata":{"name":"n"}}}]}`,
	} {
		if got := string(withoutManagedFields([]byte(text))); got != want {
			t.Errorf("%s became %s, want %s", text, got, want)
		}
	}
}
