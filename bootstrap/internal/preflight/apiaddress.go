package preflight

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"

	"github.com/xebec-io/xebec/internal/announce"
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
