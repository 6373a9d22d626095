package resident

import (
	"context"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

// By default, Go lets garbage grow as large as the live heap. An empty store would then collect
// constantly, and one with a million keys would waste much memory. Here the allowance is
// garbageBytes plus a fraction of the live heap.
const (
	garbageBytes = 24 << 20
	garbagePart  = 0.4
	maxPercent   = 400
)

// LimitGarbage tunes the garbage collector's target until ctx ends. It does nothing if GOGC is set.
func LimitGarbage(ctx context.Context) {
	if os.Getenv("GOGC") != "" {
		return
	}
	inUse := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	percent := 100
	before := debug.SetGCPercent(percent)
	defer func() { debug.SetGCPercent(before) }()
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		metrics.Read(inUse)
		// Each change stops the world for a moment.
		if next := garbagePercent(inUse[0].Value.Uint64()); next < percent*9/10 || next > percent*11/10 {
			percent = next
			debug.SetGCPercent(percent)
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// garbagePercent returns the GOGC value for a live heap of inUse bytes.
func garbagePercent(inUse uint64) int {
	return int(100 * min(garbagePart+garbageBytes/float64(max(inUse, 1)), maxPercent/100))
}
