package bubbletest

import (
	"runtime"
	"sync"
	"testing"
	"time"
)

// Under the race detector, this crashes most runs that have two threads.
func TestManyGoroutinesRunDueTimers(t *testing.T) {
	Run(t, func(t *testing.T) {
		start := time.Now()
		var all sync.WaitGroup
		for range 8 {
			all.Go(func() {
				for range 20_000 {
					<-time.After(0)
				}
				time.Sleep(time.Hour)
			})
		}
		all.Wait()
		if took := time.Since(start); took != time.Hour {
			t.Errorf("the clock advanced by %v", took)
		}
	})
}

func TestThreadsReturnAfterTheLastBubble(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(3))
	enter()
	enter()
	leave()
	during := runtime.GOMAXPROCS(0)
	leave()
	if after := runtime.GOMAXPROCS(0); during != 1 || after != 3 {
		t.Errorf("%d threads while a bubble is left, and %d afterwards", during, after)
	}
}
