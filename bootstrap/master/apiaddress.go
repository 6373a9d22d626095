package master

import (
	"context"
	"fmt"
	"time"

	"github.com/xebec-io/xebec/bootstrap/internal/announce"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/wait"
)

// preemptAfter is how long a master that is not ready keeps the API's address from one that is. It
// outlasts an election in the store, which all masters notice at slightly different times.
const preemptAfter = 3 * time.Second

// handOverAfter is how long a withdrawn master keeps the API's address. It needs the address to close
// its connections, and to tell the clients that reconnect at once to retry in a second.
const handOverAfter = 500 * time.Millisecond

func (c Config) checkAPIAddress() error {
	switch a := c.APIAddress; {
	case !a.IsValid():
	case !a.IsGlobalUnicast() || a.Is4In6() || a.Zone() != "" || a == c.Address || a == c.SecondaryAddress:
		return fmt.Errorf("--api-address %s: choose a free address of the masters' subnet", a)
	case c.Bind.IsValid() && !c.Bind.IsUnspecified():
		return fmt.Errorf("with --bind-address %s the API cannot be reached at --api-address: remove one of them", c.Bind)
	}
	return nil
}

// floatAPIAddress makes this master a candidate for the API's address. One that is not ready is a
// fallback, so that `xebec status` reaches a cluster without a quorum.
func (m *master) floatAPIAddress(ctx context.Context) error {
	group, ctx := component.WithContext(ctx)
	group.Go(func() error { return m.announcer.Run(ctx) })
	group.Go(func() error {
		for {
			m.announcer.Set([]announce.Candidacy{{Address: m.APIAddress, Fallback: m.api.Ready(ctx) != nil}})
			if !wait.For(ctx, time.Second) {
				return nil
			}
		}
	})
	return group.Wait()
}
