//go:build race

package cluster

import "runtime"

// In Go 1.26, all timers of a synctest bubble share one context of the race detector, which crashes
// if two threads run due timers at once (go.dev/issue/78156). It finds races without parallelism too.
func init() { runtime.GOMAXPROCS(1) }
