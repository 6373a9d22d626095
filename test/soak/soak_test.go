// Package soak runs a cluster with short lifetimes for a long time, under load and faults. It finds
// what leaks, and what breaks when something expires.
package soak

import (
	"context"
	"flag"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/xebec-io/xebec/internal/wait"
)

var (
	duration = flag.Duration("soak.time", 0, "duration of TestSoak")
	calm     = flag.Duration("soak.calm", 2*time.Minute, "time between the end of a fault's window and the next fault")
)

const (
	// outage is how long a fault lasts. It exceeds the 40 s after which a node counts as unreachable.
	outage = 50 * time.Second
	// recovery is how long after the end of a fault its window stays open.
	recovery       = 45 * time.Second
	sampleInterval = 10 * time.Second
)

func TestSoak(t *testing.T) {
	if *duration == 0 {
		t.Skip("run `make test-cluster-soak`")
	}
	c := start(t)
	clients := c.clients()
	for _, cl := range clients {
		c.Eventually(cl.name, cl.request)
	}

	var open windows
	var running sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer running.Wait()
	defer stop()
	for _, cl := range clients {
		running.Go(func() { cl.run(ctx, t, &open) })
	}

	samples := map[string][]int{}
	faults := c.faults()
	for i, end := 0, time.Now().Add(*duration); time.Now().Before(end); i++ {
		f := faults[i%len(faults)]
		t.Logf("%s %s", time.Now().Format(time.TimeOnly), f.name)
		open.during(f, func() {
			heal := f.cause()
			wait.For(ctx, outage)
			heal()
			wait.For(ctx, recovery)
		})
		for range *calm / sampleInterval {
			wait.For(ctx, sampleInterval)
			for name, value := range c.usage() {
				samples[name] = append(samples[name], value)
			}
		}
	}
	stop()
	running.Wait()

	c.masters[0].Run("xebec status", "tolerates 1 failure")
	checkLevel(t, samples)
	c.checkVolumeBackups()
}

// windows records when each client may fail.
type windows struct {
	mu      sync.Mutex
	current fault
	closed  map[string]time.Time // by client, the end of its last window
}

func (w *windows) during(f fault, run func()) {
	w.set(f)
	defer w.set(fault{})
	run()
}

func (w *windows) set(f fault) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed == nil {
		w.closed = map[string]time.Time{}
	}
	for _, name := range w.current.disturbs {
		w.closed[name] = time.Now()
	}
	w.current = f
}

// excuse reports whether a request that has just ended overlapped a window of its client.
func (w *windows) excuse(client string, began time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Contains(w.current.disturbs, client) || began.Before(w.closed[client])
}
