package component

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
	"github.com/xebec-io/xebec/internal/wait"
)

func TestLoop(t *testing.T) {
	for advisory, problem := range map[bool]string{false: "kubelet false broken", true: "kubelet/mirrors true broken"} {
		bubbletest.Run(t, func(t *testing.T) {
			var syncs atomic.Int32
			var broken atomic.Bool
			changed, set := make(chan struct{}, 1), NewSet(nil, nil)
			loop := Loop{
				Name: "mirrors", Logger: slog.New(slog.DiscardHandler), Changed: changed, Resync: time.Minute, Advisory: advisory,
				Backoff: wait.Backoff{First: time.Second, Max: time.Hour},
				Sync: func(context.Context) error {
					if syncs.Add(1); broken.Load() {
						return errors.New("broken")
					}
					return nil
				},
			}
			defer start(set, Component{Name: "kubelet", Run: func(ctx context.Context) error { loop.Run(ctx); return nil }})()
			after := func(d time.Duration, wantSyncs int32, want string) {
				t.Helper()
				time.Sleep(d) // on the fake clock
				synctest.Wait()
				got := ""
				for _, s := range set.Statuses() {
					if s.Problem != "" {
						got += fmt.Sprintf("%s %v %s", s.Name, s.Advisory, s.Problem)
					}
				}
				if n := syncs.Swap(0); n != wantSyncs || got != want {
					t.Errorf("got %d syncs and the problem %q, want %d and %q", n, got, wantSyncs, want)
				}
			}
			after(time.Minute, 2, "")
			broken.Store(true)
			changed <- struct{}{}
			after(4*time.Second, 3, "")
			after(4*time.Second, 1, problem)
			changed <- struct{}{}
			after(0, 1, problem) // The change ends the back-off,
			broken.Store(false)
			changed <- struct{}{}
			after(0, 0, problem) // but not right after a failure.
			after(time.Second, 1, "")
		})
	}
}
