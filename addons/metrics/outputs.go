package metrics

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/xebec-io/xebec/addons/metrics/internal/notify"
	"github.com/xebec-io/xebec/addons/metrics/internal/remotewrite"
	"github.com/xebec-io/xebec/addons/metrics/internal/rules"
	"github.com/xebec-io/xebec/addons/metrics/internal/settings"
	"github.com/xebec-io/xebec/internal/disk"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	outputInterval = time.Second
	maxBackoff     = 30 * time.Second
	positionsFile  = "remote-write.json"
)

// outputs runs a goroutine for each receiver in the settings, so that a slow one delays no other. On
// a replica that does not lead, the goroutines only follow what the leader does.
type outputs struct {
	*addon

	mu      sync.Mutex
	reached map[string]int64 // the positions of remote writes, by the key of their setting
}

// step does what is due for a receiver. It reports whether more is due at once.
type step func(context.Context, settings.Endpoint) (more bool, err error)

func newOutputs(a *addon) *outputs {
	o := &outputs{addon: a, reached: map[string]int64{}}
	var saved map[string]int64
	// Without the file, remote writes start where the other replica is, or else now.
	if text, err := os.ReadFile(filepath.Join(a.Dir, positionsFile)); err == nil && json.Unmarshal(text, &saved) == nil {
		for _, e := range a.settings.Load().RemoteWrites {
			if position, ok := saved[e.Key]; ok {
				o.reached[e.Key] = position
			}
		}
	}
	return o
}

func (o *outputs) run(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	var started sync.Map // by key; a goroutine removes itself
	start := func(list []settings.Endpoint, build func(key string) step) {
		for _, e := range list {
			if _, exists := started.LoadOrStore(e.Key, true); !exists {
				running.Go(func() {
					defer started.Delete(e.Key)
					o.serve(ctx, e.Key, build(e.Key))
				})
			}
		}
	}
	for wait.For(ctx, outputInterval) {
		s := o.settings.Load()
		start(s.Alertmanagers, func(string) step { return o.notifyStep(notify.ForAlertmanager()) })
		start(s.Webhooks, func(string) step { return o.notifyStep(notify.ForWebhook()) })
		start(s.RemoteWrites, o.writeStep)
	}
	return nil
}

// serve repeats a step until the receiver's setting is deleted. It pauses while that is invalid.
func (o *outputs) serve(ctx context.Context, key string, do step) {
	failing := o.metrics.failing.WithLabelValues(key)
	defer o.metrics.failing.DeleteLabelValues(key)
	backoff := wait.Backoff{First: outputInterval, Max: maxBackoff}
	for pause := time.Duration(0); wait.For(ctx, pause); {
		s, source := o.settings.Load(), o.source.Load()
		all := slices.Concat(s.Alertmanagers, s.Webhooks, s.RemoteWrites)
		i := slices.IndexFunc(all, func(e settings.Endpoint) bool { return e.Key == key })
		if pause = outputInterval; i < 0 {
			if _, ok := source.Data[key]; ok {
				continue
			}
			o.savePosition(key, 0)
			return
		}
		more, err := do(ctx, all[i])
		switch {
		case ctx.Err() != nil:
		case err == nil:
			failing.Set(0)
			if backoff.Reset(); more {
				pause = 0
			}
		case errors.As(err, new(remotewrite.LostError)):
			o.warn(source, "SamplesLost", fmt.Errorf("%s: %w", key, err))
		default:
			if failing.Set(1); backoff.Failures() == 0 {
				o.warn(source, "DeliveryFailed", fmt.Errorf("%s: %w (will retry)", key, err))
			}
			pause = backoff.Next()
		}
	}
}

func (o *outputs) notifyStep(n *notify.Notifier) step {
	return func(ctx context.Context, to settings.Endpoint) (bool, error) {
		firing := slices.DeleteFunc(o.rules.Alerts(), func(a rules.Alert) bool { return a.FiredAt.IsZero() })
		for i := range firing {
			firing[i].Labels = o.settings.Load().WithExternalLabels(firing[i].Labels)
		}
		if !o.replica.Leads() {
			n.Follow(firing, time.Now())
			return false, nil
		}
		return false, n.Deliver(ctx, to, firing, time.Now())
	}
}

func (o *outputs) writeStep(key string) step {
	var w *remotewrite.Writer
	return func(ctx context.Context, to settings.Endpoint) (more bool, err error) {
		if !o.replica.Complete() {
			return false, nil
		}
		if w == nil {
			w = remotewrite.New(o.db, cmp.Or(o.positions()[key], o.replica.PeerPosition(key), time.Now().Add(-remotewrite.Delay).UnixMilli()))
		}
		w.Skip(o.replica.PeerPosition(key))
		if o.replica.Leads() {
			more, err = w.Send(ctx, to, o.settings.Load().WithExternalLabels, time.Now())
		}
		o.savePosition(key, w.Position())
		return more, err
	}
}

func (o *outputs) positions() map[string]int64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return maps.Clone(o.reached)
}

// savePosition records how far a remote write has got. Zero forgets it.
func (o *outputs) savePosition(key string, position int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.reached[key] == position {
		return
	}
	if o.reached[key] = position; position == 0 {
		delete(o.reached, key)
	}
	text, err := json.Marshal(o.reached)
	if err == nil {
		err = disk.ReplaceFile(filepath.Join(o.Dir, positionsFile), text, 0o600)
	}
	if err != nil {
		o.Logger.Warn("saving the position of a remote write failed", "err", err)
	}
}
