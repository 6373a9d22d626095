package component

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

func idle(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

// start runs a table and returns the function that stops it.
func start(s *Set, table ...Component) (stop func() error) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- s.Run(ctx, table) }()
	return func() error {
		cancel()
		return <-ended
	}
}

func TestStartsInOrderAndStopsInReverse(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		var events []string
		row := func(name string) Component {
			up := make(chan struct{})
			return Component{Name: name, Ready: func(context.Context) error { <-up; return nil }, Run: func(ctx context.Context) error {
				events = append(events, "start "+name)
				close(up)
				<-ctx.Done()
				events = append(events, "stop "+name)
				return nil
			}}
		}
		stop := start(NewSet(nil, nil), row("store"), row("api"))
		synctest.Wait()
		if err := stop(); err != nil {
			t.Fatal(err)
		}
		if want := []string{"start store", "start api", "stop api", "stop store"}; !slices.Equal(events, want) {
			t.Errorf("got %q, want %q", events, want)
		}
	})
}

func TestCriticalFailureEndsTheProcess(t *testing.T) {
	err := NewSet(nil, nil).Run(t.Context(), []Component{
		{Name: "store", Critical: true, Run: func(context.Context) error { return errors.New("disk failed") }},
		{Name: "scheduler", Run: idle},
	})
	if err == nil || err.Error() != "store: disk failed" {
		t.Errorf("got %v", err)
	}
}

func TestSupervisedFailuresRestartAndShow(t *testing.T) {
	for name, tc := range map[string]struct {
		fail func(context.Context) error
		want string
	}{
		"error":        {func(context.Context) error { return errors.New("no luck") }, "no luck"},
		"early return": {func(context.Context) error { return nil }, "stopped unexpectedly"},
		"panic":        {func(context.Context) error { panic("bug") }, "panic: bug"},
		"panic in a group": {func(context.Context) error {
			var g Group
			g.Go(func() error { panic("bug") })
			return g.Wait()
		}, "panic: bug"},
		"panic in a callback": {func(ctx context.Context) error {
			go Guard(ctx, func() { panic("bug") })
			return idle(ctx)
		}, "panic: bug"},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				registry := prometheus.NewRegistry()
				s := NewSet(nil, registry)
				var attempts atomic.Int32
				stop := start(s, Component{Name: "store", Critical: true, Run: idle}, Component{Name: "proxy", Run: func(ctx context.Context) error {
					r := NewRegisterer(registry)
					defer r.Release()
					r.MustRegister(prometheus.NewCounter(prometheus.CounterOpts{Name: "syncs_total"}))
					if attempts.Add(1) <= 2 {
						return tc.fail(ctx)
					}
					return idle(ctx)
				}})
				synctest.Wait()
				if got := s.Statuses(); got[0].Problem != "" || !strings.Contains(got[1].Problem, tc.want) {
					t.Errorf("after the failure: %+v", got)
				}
				<-time.After(time.Minute)
				if got := s.Statuses()[1]; got.Problem != "" || got.Failures != 2 || got.LastError != tc.want {
					t.Errorf("after the restart: %+v", got)
				}
				if err := stop(); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

func TestStuckWorkShowsUntilItEnds(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		s, release := NewSet(nil, nil), make(chan struct{})
		stop := start(s, Component{Name: "controllers", Run: func(ctx context.Context) error {
			return Supervise(ctx, nil, "job", func(ctx context.Context) error {
				done := Busy(ctx, time.Minute)
				<-release
				done()
				return idle(ctx)
			})
		}})
		<-time.After(2 * time.Minute)
		if got := s.Statuses()[1]; got.Name != "controllers/job" || !got.Stuck {
			t.Errorf("while stuck: %+v", got)
		}
		close(release)
		synctest.Wait()
		if got := s.Statuses()[1]; got.Problem != "" {
			t.Errorf("afterwards: %+v", got)
		}
		if err := stop(); err != nil {
			t.Error(err)
		}
	})
}

func TestComponentThatDoesNotStopIsNamed(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		release := make(chan struct{})
		defer close(release)
		stop := start(NewSet(nil, nil), Component{Name: "store", Run: idle},
			Component{Name: "proxy", Run: func(context.Context) error { <-release; return nil }})
		synctest.Wait()
		if err := stop(); err == nil || err.Error() != "proxy: did not stop in time" {
			t.Errorf("got %v", err)
		}
	})
}

func TestNotifierFeedsTheWatchdogOnlyWhileAlive(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	conn, err := net.ListenPacket("unixgram", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	t.Setenv("NOTIFY_SOCKET", socket)
	t.Setenv("WATCHDOG_USEC", "40000")
	var checks atomic.Int32
	checked := make(chan struct{})
	row := Notifier(func(context.Context) error {
		switch checks.Add(1) {
		case 1:
			return nil
		case 4:
			close(checked)
		}
		return errors.New("stuck")
	})
	if os.Getenv("NOTIFY_SOCKET") != "" {
		t.Error("child processes would inherit NOTIFY_SOCKET")
	}
	stop := start(NewSet(nil, nil), row)
	<-checked
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"READY=1", "WATCHDOG=1", "STOPPING=1"} {
		buf := make([]byte, 64)
		if n, _, err := conn.ReadFrom(buf); err != nil || string(buf[:n]) != want {
			t.Fatalf("got %q, %v; want %q", buf[:n], err, want)
		}
	}
}

func TestLongStartIsReportedAsReady(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	conn, err := net.ListenPacket("unixgram", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	t.Setenv("NOTIFY_SOCKET", socket)
	for range 2 { // The first stop must send nothing.
		stop, buf := NotifyAfter(time.Millisecond), make([]byte, 64)
		if n, _, err := conn.ReadFrom(buf); err != nil || string(buf[:n]) != "READY=1" {
			t.Errorf("got %q, %v", buf[:n], err)
		}
		stop()
	}
}
