// Package nodeipam allocates each node a subnet of the cluster's pod range, one for each IP family,
// in spec.podCIDRs. No two nodes get the same subnet.
package nodeipam

import (
	"encoding/binary"
	"fmt"
	"net/netip"
)

// ranges is the cluster's pod CIDR, divided into subnets of equal size.
type ranges struct {
	all   netip.Prefix
	bits  int
	taken map[netip.Prefix]string // subnet -> node
	next  uint64                  // where the last search ended, so that a freed subnet is reused late
}

func newRanges(all netip.Prefix, bits int) (*ranges, error) {
	p := Pool{all, bits}
	if err := p.Validate(); err != nil {
		return nil, err
	}
	return &ranges{all: all.Masked(), bits: p.bits(), taken: map[netip.Prefix]string{}}, nil
}

// hold records that node has the subnet part. It fails if another node has it.
func (r *ranges) hold(node string, part netip.Prefix) error {
	if holder, ok := r.taken[part]; ok && holder != node {
		return fmt.Errorf("%v belongs to node %s", part, holder)
	}
	r.taken[part] = node
	return nil
}

// release frees the subnet of node.
func (r *ranges) release(node string) {
	for part, holder := range r.taken {
		if holder == node {
			delete(r.taken, part)
		}
	}
}

// give returns the subnet of node, and allocates one if it has none.
func (r *ranges) give(node string) (netip.Prefix, bool) {
	for part, holder := range r.taken {
		if holder == node {
			return part, true
		}
	}
	count := uint64(1) << (r.bits - r.all.Bits())
	for range count {
		part := r.part(r.next)
		r.next = (r.next + 1) % count
		if !r.used(part) {
			r.taken[part] = node
			return part, true
		}
	}
	return netip.Prefix{}, false
}

// used also detects overlaps with subnets of another size.
func (r *ranges) used(part netip.Prefix) bool {
	if _, ok := r.taken[part]; ok {
		return true
	}
	for other := range r.taken {
		if other.Bits() != part.Bits() && other.Overlaps(part) {
			return true
		}
	}
	return false
}

// part returns the i-th subnet.
func (r *ranges) part(i uint64) netip.Prefix {
	address := r.all.Addr().As16()
	shift := r.all.Addr().BitLen() - r.bits
	// The number is added to the 64 bits in which the parts' numbers lie.
	word := address[8:]
	if shift >= 64 {
		word, shift = address[:8], shift-64
	}
	binary.BigEndian.PutUint64(word, binary.BigEndian.Uint64(word)|i<<shift)
	first := netip.AddrFrom16(address)
	if r.all.Addr().Is4() {
		first = first.Unmap()
	}
	return netip.PrefixFrom(first, r.bits)
}
