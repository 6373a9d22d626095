package kubelet

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"k8s.io/client-go/tools/record"

	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

// The kubelet of this test has no runtime, so every sync panics.
func TestPanicAffectsOnlyItsPod(t *testing.T) {
	k, events := testKubelet(t), record.NewFakeRecorder(1)
	k.Logger, k.events = slog.New(slog.DiscardHandler), events
	again, done := newWorker(k, parsePod(t, "spec: {}")).containedPass(t.Context())
	if done || again.IsZero() {
		t.Errorf("the pod is not synced again: done %t, again %s", done, again)
	}
	if event := <-events.Events; !strings.Contains(event, "FailedSync internal error of the kubelet: panic") {
		t.Errorf("event: %s", event)
	}
}

func TestPanicInBackgroundRestartsKubelet(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		k := testKubelet(t)
		k.Logger = slog.New(slog.DiscardHandler)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		starts := 0
		_ = component.Supervise(ctx, k.Logger, "kubelet", func(ctx context.Context) error {
			w := newWorker(k, parsePod(t, "spec: {}"))
			defer w.helpers.Wait()
			if starts++; starts == 1 {
				w.spawn(ctx, func() { panic("in a probe") })
			}
			<-ctx.Done()
			return nil
		})
		if starts != 2 {
			t.Errorf("the kubelet started %d times, want 2", starts)
		}
	})
}
