package master

import (
	"context"
	"time"

	"github.com/xebec-io/xebec/internal/resident"
	"github.com/xebec-io/xebec/internal/wait"
)

// limitMemory releases the memory that only the start needed, and then tunes the garbage collector
// until ctx ends.
func (a *api) limitMemory(ctx context.Context) error {
	for ready := false; !ready; ready = a.Ready(ctx) == nil {
		if !wait.For(ctx, time.Second) {
			return nil
		}
	}
	if err := resident.Trim(); err != nil {
		a.log.Warn("failed to release startup memory", "err", err)
	}
	resident.LimitGarbage(ctx)
	<-ctx.Done()
	return nil
}
