package nodeipam

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"

	"github.com/xebec-io/xebec/internal/dualstack"
)

// maxSubnetBits bounds the number of subnets, and so the search for a free one.
const maxSubnetBits = 20

// Pool is the pod range of one IP family.
type Pool struct {
	Range netip.Prefix
	Bits  int // prefix length of a node's subnet; 0: 24 for IPv4, 64 for IPv6
}

func (p Pool) bits() int {
	switch {
	case p.Bits != 0:
		return p.Bits
	case p.Range.Addr().Is6():
		return 64
	}
	return 24
}

// Validate returns an error if the range cannot be divided into such subnets.
func (p Pool) Validate() error {
	if !p.Range.IsValid() {
		return errors.New("there is no pod range")
	}
	// The smallest subnet has room for one pod.
	widest, narrowest := p.Range.Bits(), min(p.Range.Bits()+maxSubnetBits, p.Range.Addr().BitLen()-2)
	if p.bits() < widest || p.bits() > narrowest {
		return fmt.Errorf("the pod range %s cannot be divided into a /%d for each node: choose another --cluster-cidr, or set %s to between %d and %d",
			p.Range, p.bits(), sizeFlag(p.Range), widest, narrowest)
	}
	return nil
}

// CheckRoom returns an error if a node's subnet has too few addresses for maxPods pods.
func (p Pool) CheckRoom(maxPods int) error {
	const reserved = 3 // the network's address, the gateway and the broadcast address
	if room := 1<<min(p.Range.Addr().BitLen()-p.bits(), 30) - reserved; room < maxPods {
		return fmt.Errorf("a node's /%d has addresses for %d pods, but --max-pods is %d: lower that, or %s", p.bits(), max(room, 0), maxPods, sizeFlag(p.Range))
	}
	return nil
}

func sizeFlag(p netip.Prefix) string {
	return "--node-cidr-mask-size-" + strings.ToLower(string(dualstack.FamilyOf(p.Addr())))
}
