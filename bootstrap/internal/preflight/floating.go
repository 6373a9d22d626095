package preflight

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/xebec-io/xebec/bootstrap/internal/announce"
	"github.com/xebec-io/xebec/internal/apis/addresspool"
)

func checkAPIAddress(ctx context.Context, in *inspection) {
	a := in.APIAddress
	if !a.IsValid() || !in.Master {
		return
	}
	const remedy = "give --api-address a free address of the masters' subnet"
	switch err := announce.Check(a); {
	case errors.Is(err, announce.ErrNoSubnet) && in.Cluster != nil:
		in.warn("this master will never hold the API's address %s: %v", a, err)
		return
	case err != nil:
		in.fail("%s cannot be the API's address, because %v: %s", a, err, remedy)
		return
	case in.APIAddressKnown:
		return
	}
	own, _ := net.InterfaceAddrs() // Check has read them just now
	if slices.ContainsFunc(own, func(entry net.Addr) bool { return strings.HasPrefix(entry.String(), a.String()+"/") }) {
		in.fail("%s is in use by this host: %s", a, remedy)
	} else if owner, err := announce.Probe(ctx, a); err != nil {
		in.fail("cannot find out whether %s is in use: %v", a, err)
	} else if owner != nil {
		in.fail("%s is in use by the host with the MAC address %s: %s", a, owner, remedy)
	}
}

// checkPool keeps a pool that is a whole subnet from redirecting the traffic to its router.
func checkPool(_ context.Context, in *inspection) {
	pool, _ := addresspool.Parse(in.Pool) // the caller has reported an error
	if len(pool) == 0 {
		return
	}
	var routers []netip.Addr
	onLink := func(a netip.Addr) bool { return !errors.Is(announce.Check(a), announce.ErrNoSubnet) }
	if s := in.Sandbox; s != nil {
		routers = []netip.Addr{s.Subnet.Masked().Addr().Next(), s.IPv6.Addr().Next()}
		onLink = func(a netip.Addr) bool { return s.Subnet.Contains(a) || s.IPv6.Contains(a) }
	} else if routes, err := hostRoutes(); err != nil {
		in.fail("%v", err)
	} else {
		for _, r := range routes {
			if prefixOf(r.Dst).Bits() == 0 {
				routers = append(routers, addrOf(r.Gw))
			}
		}
	}
	if i := slices.IndexFunc(routers, pool.Contains); i >= 0 {
		in.fail("--load-balancer-addresses includes the router %s: name only addresses that nothing else uses", routers[i])
	}
	for _, r := range pool {
		if !onLink(r.First) || !onLink(r.Last) {
			in.warn("the pool's addresses %s to %s are not all in a subnet of this host: only nodes in their subnet can announce them", r.First, r.Last)
		}
	}
}
