package link

import (
	"errors"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/linux/echo"
	"github.com/xebec-io/xebec/internal/linux/linkdevice"
)

const (
	probeTimeout = 900 * time.Millisecond // two IP families fit into one interval
	// A link is down after this many probes in a row without a reply, and up after the first reply.
	missesUntilDown = 3
)

// probe returns, for the pod CIDR of every peer, the size of the largest probe that it has replied to.
func probe(s linkdevice.State) (map[netip.Prefix]int, error) {
	var errs []error
	sizes := map[netip.Prefix]int{}
	for _, own := range s.Pods.All() {
		targets := map[netip.Addr]int{}
		var cidrs []netip.Prefix
		for peer := range maps.Values(s.Peers) {
			if p := peer.Allowed.Of(dualstack.FamilyOf(own.Addr())); p.IsValid() {
				targets[dualstack.Gateway(p)], cidrs = s.MTU, append(cidrs, p)
			}
		}
		if len(cidrs) == 0 {
			continue
		}
		replies, err := echo.Ping(dualstack.Gateway(own), targets, probeTimeout)
		errs = append(errs, err)
		for _, p := range cidrs {
			sizes[p] = replies[dualstack.Gateway(p)]
		}
	}
	return sizes, errors.Join(errs...)
}

// health follows the links by their probes.
type health struct{ links map[netip.Prefix]misses }

// misses counts the latest probes in a row that had no reply at all, and none of the full size.
type misses struct{ small, full int }

func (m misses) up() bool { return m.small < missesUntilDown }

func newHealth(up []netip.Prefix) *health {
	h := &health{links: map[netip.Prefix]misses{}}
	for _, p := range up {
		h.links[p] = misses{}
	}
	return h
}

// observe takes the result of probe, and returns the links that have come up or gone down.
func (h *health) observe(sizes map[netip.Prefix]int, mtu int) (changed []netip.Prefix) {
	now := make(map[netip.Prefix]misses, len(sizes))
	for p, size := range sizes {
		old, known := h.links[p]
		if !known {
			old.small = missesUntilDown
		}
		switch {
		case size == 0:
			now[p] = misses{small: old.small + 1}
		case size < mtu:
			now[p] = misses{full: old.full + 1}
		default:
			now[p] = misses{}
		}
		if now[p].up() != old.up() {
			changed = append(changed, p)
		}
	}
	h.links = now
	return changed
}

func (h *health) reachable() []netip.Prefix { return h.where(misses.up) }

// narrow returns the links that carry small packets only.
func (h *health) narrow() []netip.Prefix {
	return h.where(func(m misses) bool { return m.full >= missesUntilDown })
}

func (h *health) where(keep func(misses) bool) (list []netip.Prefix) {
	for p, m := range h.links {
		if keep(m) {
			list = append(list, p)
		}
	}
	slices.SortFunc(list, netip.Prefix.Compare)
	return list
}
