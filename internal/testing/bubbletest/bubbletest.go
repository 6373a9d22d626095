// Package bubbletest runs tests in a bubble of testing/synctest, which has a fake clock.
package bubbletest

import (
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
)

// Run is synctest.Test. Under the race detector, the process uses one thread until test and its
// cleanups have ended.
//
// In Go 1.26, all timers of a bubble share one context of the detector, which crashes if two threads
// run due timers at once (go.dev/issue/78156). It finds races without parallelism too.
func Run(t *testing.T, test func(*testing.T)) {
	t.Helper()
	if raceDetector {
		enter()
		defer leave()
	}
	synctest.Test(t, test)
}

// Parallel tests have several bubbles at a time.
var (
	mu      sync.Mutex
	bubbles int
	threads int // before the first of them
)

func enter() {
	mu.Lock()
	defer mu.Unlock()
	if bubbles++; bubbles == 1 {
		threads = runtime.GOMAXPROCS(1)
	}
}

func leave() {
	mu.Lock()
	defer mu.Unlock()
	if bubbles--; bubbles == 0 {
		runtime.GOMAXPROCS(threads)
	}
}
