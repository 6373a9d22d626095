package preflight

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sync/errgroup"

	"github.com/xebec-io/xebec/internal/linux/echo"
)

// maxProbes bounds the endpoints that are dialed at once, and the hosts that are pinged at all.
const maxProbes = 16

// probeAll runs probe for the indexes below n concurrently.
func probeAll(n int, probe func(i int)) {
	var g errgroup.Group
	g.SetLimit(maxProbes)
	for i := range n {
		g.Go(func() error { probe(i); return nil })
	}
	_ = g.Wait() // no probe returns an error
}

func checkReachability(ctx context.Context, in *inspection) {
	if in.Cluster == nil {
		return
	}
	endpoints := in.Cluster.Endpoints
	errs := make([]error, len(endpoints))
	probeAll(len(endpoints), func(i int) {
		ctx, cancel := context.WithTimeout(ctx, in.timeout)
		defer cancel()
		conn, err := in.dial(ctx, "tcp", endpoints[i])
		if errs[i] = err; err == nil {
			conn.Close()
		}
	})
	for i, err := range errs {
		switch {
		case err == nil:
		case errors.Is(err, syscall.ECONNREFUSED):
			in.fail("%s refuses connections: start Xebec on that host, or open the port in its firewall", endpoints[i])
		default:
			in.fail("%s is not reachable (%v): check that the host is up, and open the port in the firewalls and "+
				"security groups on the way", endpoints[i], err)
		}
	}
}

// checkLink accepts a host behind a router, because pod traffic takes a tunnel to it.
func checkLink(_ context.Context, in *inspection) {
	for _, h := range in.peers() {
		if routes, err := netlink.RouteGet(h.Address.AsSlice()); err != nil || len(routes) == 0 {
			in.fail("there is no route to the host %s (%s): add one, or connect this host to its network", h.Name, h.Address)
		}
	}
}

// peers are the other hosts whose address is known, without those that only a tunnel leads to.
func (c Config) peers() []Host {
	return slices.DeleteFunc(c.otherHosts(), func(h Host) bool {
		return !h.Address.IsValid() || h.Address == c.Address || c.Cluster.BehindNAT || c.PodRanges.Contains(h.Address)
	})
}

// checkMTU finds paths that lose packets of the interface's full size. Such a path passes every
// connection test and then stalls on the first large response.
func checkMTU(ctx context.Context, in *inspection) {
	const smallPacket, maxPacket = 64, 65535
	type path struct {
		Host
		link         string
		mtu          int
		small, large bool // whether such a ping was answered
	}
	limit := maxPacket
	if in.MTU > smallPacket {
		limit = min(limit, in.MTU)
	}
	var paths []path
	for _, h := range in.peers() {
		routes, err := netlink.RouteGet(h.Address.AsSlice())
		if err != nil || len(routes) == 0 {
			continue // checkLink reports it
		}
		if link, err := netlink.LinkByIndex(routes[0].LinkIndex); err == nil && len(paths) < maxProbes {
			paths = append(paths, path{Host: h, link: link.Attrs().Name, mtu: min(link.Attrs().MTU, limit)})
		}
	}
	probeAll(len(paths), func(i int) {
		p := &paths[i]
		if p.small = in.ping(ctx, p.Address, smallPacket); p.small {
			p.large = in.ping(ctx, p.Address, p.mtu)
		}
	})
	for _, p := range paths {
		switch {
		case !p.small:
			in.warn("the host %s (%s) does not answer pings, so the path MTU is unknown: check that it is up and accepts ICMP", p.Name, p.Address)
		case !p.large:
			in.fail("packets of %d bytes on %s do not reach the host %s (%s): give all hosts and switches the same MTU "+
				"(`ip link set %[2]s mtu N`), or set --network-mtu to what the path carries", p.mtu, p.link, p.Name, p.Address)
		}
	}
}

// ping reports whether an IP packet of this size, which must not be fragmented, gets a reply.
func (s system) ping(ctx context.Context, to netip.Addr, size int) bool {
	const attempts = 3
	family := echo.For(to)
	conn, err := s.dial(ctx, family.Network, to.String())
	if err != nil {
		return false
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	ip := conn.(*net.IPConn)
	if family.ForbidFragments(ip) != nil {
		return false
	}
	id := uint16(rand.Uint32())
	reply := make([]byte, size)
	for range attempts {
		if ip.SetDeadline(time.Now().Add(s.timeout/attempts)) != nil {
			return false
		}
		// A send error counts as a lost packet.
		for _, err := ip.Write(family.Request(id, size)); err == nil; {
			var n int
			n, _, err = ip.ReadFrom(reply)
			if family.ReplySize(reply[:n], id) > 0 {
				return true
			}
		}
	}
	return false
}
