package policy

import (
	"net/netip"
	"slices"

	networkingv1 "k8s.io/api/networking/v1"
	netutils "k8s.io/utils/net"
)

// Range is an inclusive range of addresses of one family.
type Range struct{ First, Last netip.Addr }

// Everywhere returns the ranges of all addresses.
func Everywhere() []Range {
	return []Range{rangeOf(netip.PrefixFrom(netip.IPv4Unspecified(), 0)), rangeOf(netip.PrefixFrom(netip.IPv6Unspecified(), 0))}
}

// Contains reports whether an address is in one of the sorted ranges.
func Contains(ranges []Range, a netip.Addr) bool {
	i, _ := slices.BinarySearchFunc(ranges, a, func(r Range, a netip.Addr) int { return r.Last.Compare(a) })
	return i < len(ranges) && ranges[i].First.Compare(a) <= 0
}

func rangeOf(p netip.Prefix) Range {
	last := p.Addr().AsSlice()
	for bit := p.Bits(); bit < 8*len(last); bit++ {
		last[bit/8] |= 0x80 >> (bit % 8)
	}
	address, _ := netip.AddrFromSlice(last)
	return Range{p.Masked().Addr(), address}
}

func rangesOf(addresses []netip.Addr) []Range {
	var ranges []Range
	for _, a := range addresses {
		ranges = append(ranges, Range{a, a})
	}
	return merge(ranges)
}

// merge sorts ranges and joins those that overlap or touch.
func merge(ranges []Range) []Range {
	slices.SortFunc(ranges, func(a, b Range) int { return a.First.Compare(b.First) })
	var merged []Range
	for _, r := range ranges {
		n := len(merged) - 1
		if n < 0 || r.First.Compare(merged[n].Last) > 0 && r.First != merged[n].Last.Next() {
			merged = append(merged, r)
		} else if r.Last.Compare(merged[n].Last) > 0 {
			merged[n].Last = r.Last
		}
	}
	return merged
}

// blockRanges returns a block without its exceptions, or nothing if a part of it cannot be read.
func blockRanges(block *networkingv1.IPBlock) []Range {
	all, ok := parseCIDR(block.CIDR)
	var holes []Range
	for _, text := range block.Except {
		hole, valid := parseCIDR(text)
		holes, ok = append(holes, hole), ok && valid
	}
	if !ok {
		return nil
	}
	var ranges []Range
	for _, hole := range merge(holes) {
		if hole.Last.Less(all.First) || all.Last.Less(hole.First) {
			continue
		}
		if all.First.Less(hole.First) {
			ranges = append(ranges, Range{all.First, hole.First.Prev()})
		}
		if !hole.Last.Less(all.Last) {
			return ranges
		}
		all.First = hole.Last.Next()
	}
	return append(ranges, all)
}

// parseCIDR also accepts the leading zeros and mapped addresses that older objects may have.
func parseCIDR(text string) (Range, bool) {
	_, n, err := netutils.ParseCIDRSloppy(text)
	if err != nil {
		return Range{}, false
	}
	address, _ := netip.AddrFromSlice(n.IP)
	ones, bits := n.Mask.Size()
	address = address.Unmap()
	return rangeOf(netip.PrefixFrom(address, ones-bits+address.BitLen())), true
}
