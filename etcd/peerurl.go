package etcd

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/xebec-io/xebec/etcd/membership"
)

// A peer URL can be spelled in several ways: with a host name or its address, or with different
// forms of an IPv6 address. As in etcd, a member resolves URLs when it looks for itself in a list.

// lookupTimeout limits one DNS lookup.
const lookupTimeout = 5 * time.Second

// sameURL reports whether two URLs have the same scheme and port, and hosts with a common address.
func sameURL(ctx context.Context, a, b string) (bool, error) {
	if a == b {
		return true, nil
	}
	first, firstErr := url.Parse(a)
	second, secondErr := url.Parse(b)
	if err := errors.Join(firstErr, secondErr); err != nil {
		return false, err
	}
	if first.Scheme != second.Scheme || first.Port() != second.Port() || strings.HasPrefix(first.Scheme, "unix") {
		return false, nil
	}
	these, err := resolve(ctx, first.Hostname())
	if err != nil {
		return false, err
	}
	those, err := resolve(ctx, second.Hostname())
	return slices.ContainsFunc(these, func(ip netip.Addr) bool { return slices.Contains(those, ip) }), err
}

func resolve(ctx context.Context, host string) ([]netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	for i := range ips {
		ips[i] = ips[i].Unmap()
	}
	return ips, err
}

// containsURL reports whether list has some spelling of u. If not, err holds the failed lookups.
func containsURL(ctx context.Context, list []string, u string) (found bool, err error) {
	if slices.Contains(list, u) {
		return true, nil
	}
	for _, other := range list {
		same, lookupErr := sameURL(ctx, u, other)
		if same {
			return true, nil
		}
		err = errors.Join(err, lookupErr)
	}
	return false, err
}

// sameURLs reports whether each URL of either list is also in the other, in some spelling.
func sameURLs(ctx context.Context, a, b []string) (bool, error) {
	for _, lists := range [][2][]string{{a, b}, {b, a}} {
		for _, u := range lists[0] {
			if found, err := containsURL(ctx, lists[1], u); !found {
				return false, err
			}
		}
	}
	return true, nil
}

// findByURLs returns the member that has these peer URLs, or nil. It prefers the same spelling.
func findByURLs(ctx context.Context, members []membership.Member, urls []string) (found *membership.Member, err error) {
	if i := slices.IndexFunc(members, func(m membership.Member) bool { return slices.Equal(m.PeerURLs, urls) }); i >= 0 {
		return &members[i], nil
	}
	for i := range members {
		same, lookupErr := sameURLs(ctx, members[i].PeerURLs, urls)
		if same {
			return &members[i], nil
		}
		err = errors.Join(err, lookupErr)
	}
	return nil, err
}

// othersOf returns the URLs that are not this member's own. Those that cannot be resolved are kept.
func (c *Config) othersOf(ctx context.Context, urls []string) []string {
	return slices.DeleteFunc(slices.Clone(urls), func(u string) bool {
		own, _ := containsURL(ctx, c.PeerURLs, u)
		return own
	})
}

// dialURLs returns the URLs at which to try a peer. A member that listens with TLS also tries TLS
// at http URLs, because the peer may have been restarted with https before its URL was updated.
// The reverse would let an attacker turn off encryption.
func (c *Config) dialURLs(peerURLs []string) []string {
	urls := slices.Clone(peerURLs)
	for _, u := range peerURLs {
		if host, plain := strings.CutPrefix(u, "http://"); plain && c.PeerTLS != nil {
			urls = append(urls, "https://"+host)
		}
	}
	return urls
}
