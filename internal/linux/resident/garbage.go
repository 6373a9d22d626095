package resident

import (
	"context"
	"os"
	"runtime/debug"
	"time"
)

// By default, Go lets garbage grow as large as the live heap. A store with a million keys would then
// waste much memory, and a small one under heavy load would collect constantly. Here the allowance is
// a fraction of the live heap. A process that allocates more than fastBytes per tuneEvery gets half of
// the excess on top, up to maxExtraBytes.
const (
	garbagePart   = 0.4
	fastBytes     = 24 << 20
	maxExtraBytes = 24 << 20
	maxPercent    = 400
	tuneEvery     = time.Second
)

// LimitGarbage tunes the garbage collector's target until ctx ends. It does nothing if GOGC is set.
func LimitGarbage(ctx context.Context) {
	if os.Getenv("GOGC") != "" {
		return
	}
	percent := garbagePercent(0, 0)
	before := debug.SetGCPercent(percent)
	defer func() { debug.SetGCPercent(before) }()
	tick := time.NewTicker(tuneEvery)
	defer tick.Stop()
	for previous := readUsage(); ; {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		now := readUsage()
		// Each change stops the world for a moment.
		if next := garbagePercent(now.live, now.allocated-previous.allocated); next < percent*9/10 || next > percent*11/10 {
			percent = next
			debug.SetGCPercent(percent)
		}
		previous = now
	}
}

// garbagePercent returns the GOGC value for a live heap, given the bytes that were allocated in the
// last tuneEvery.
func garbagePercent(live, allocated int64) int {
	extra := min(max(allocated-fastBytes, 0)/2, maxExtraBytes)
	return int(min(100*(garbagePart+float64(extra)/float64(max(live, 1))), maxPercent))
}
