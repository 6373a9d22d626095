package master

import (
	"context"
	"sync"
	"time"

	"github.com/xebec-io/xebec/internal/linux/resident"
	"github.com/xebec-io/xebec/internal/wait"
)

// limitMemory releases the memory that only the start needed, and then tunes the garbage collector
// and releases unused memory until ctx ends.
func (a *api) limitMemory(ctx context.Context) error {
	for ready := false; !ready; ready = a.Ready(ctx) == nil {
		if !wait.For(ctx, time.Second) {
			return nil
		}
	}
	if err := resident.Trim(); err != nil {
		a.log.Warn("failed to release startup memory", "err", err)
	}
	var tuning sync.WaitGroup
	defer tuning.Wait()
	tuning.Go(func() { resident.LimitGarbage(ctx) })
	if err := resident.ReleaseWhenQuiet(ctx); err != nil {
		a.log.Warn("failed to release unused memory", "err", err)
	}
	<-ctx.Done()
	return nil
}
