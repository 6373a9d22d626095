package resident

import (
	"context"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/xebec-io/xebec/internal/wait"
)

const (
	releaseEvery = 10 * time.Second
	// quietBytes is the most that a quiet process allocates in releaseEvery.
	quietBytes = 8 << 20
	// A release is worth a collection if it frees minRelease, and an eighth of the live heap.
	minRelease = 16 << 20
)

// usage is a reading of the runtime's memory statistics, in bytes.
type usage struct {
	allocated int64 // since the start
	live      int64 // at the end of the last collection
	held      int64 // from the operating system
}

func readUsage() usage {
	s := []metrics.Sample{
		{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"},
	}
	metrics.Read(s)
	return usage{allocated: int64(s[0].Value.Uint64()), live: int64(s[1].Value.Uint64()), held: int64(s[2].Value.Uint64() - s[3].Value.Uint64())}
}

// ReleaseWhenQuiet returns unused memory to the operating system after a burst of work, until ctx
// ends. Go's scavenger takes minutes for that, and keeps room for garbage that an idle process
// does not produce.
func ReleaseWhenQuiet(ctx context.Context) error {
	previous := readUsage()
	released := previous
	for wait.For(ctx, releaseEvery) {
		now := readUsage()
		grown, shrunk := changeSince(released, previous, now)
		if shrunk { // the work is over, so the code that it ran can go as well
			if err := Trim(); err != nil {
				return err
			}
		} else if grown {
			debug.FreeOSMemory()
		}
		if previous = now; grown || shrunk {
			released = readUsage()
		}
	}
	return nil
}

// changeSince reports whether the process holds much more memory than after the last release, and
// whether its live heap is much smaller. Both are false while the process is busy.
func changeSince(released, previous, now usage) (grown, shrunk bool) {
	if now.allocated-previous.allocated > quietBytes {
		return false, false
	}
	much := max(minRelease, now.live/8)
	return now.held-released.held > much, released.live-now.live > much
}
