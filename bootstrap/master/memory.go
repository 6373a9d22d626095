package master

import (
	"context"
	"time"

	"github.com/xebec-io/xebec/internal/resident"
	"github.com/xebec-io/xebec/internal/wait"
)

// keepSmall gives back the memory that only the start needed, and then keeps garbage in proportion until ctx ends.
func (a *api) keepSmall(ctx context.Context) {
	for ready := false; !ready; ready = a.Ready(ctx) == nil {
		if !wait.For(ctx, time.Second) {
			return
		}
	}
	if err := resident.Trim(); err != nil {
		a.log.Warn("memory that only the start needed stays in use", "error", err)
	}
	resident.LimitGarbage(ctx)
}
