// Package resolvconf finds the resolver configuration that works outside the host's network
// namespace.
//
// On a host with a local stub resolver, /etc/resolv.conf names only a loopback address, which a pod
// cannot reach. The stub's own upstream servers are in another file, which [Find] returns.
package resolvconf

import (
	"errors"
	"net/netip"
	"os"
	"strings"
)

// candidates are the files that may list the host's real name servers, in order of preference.
var candidates = []string{
	"/etc/resolv.conf",
	"/run/systemd/resolve/resolv.conf",        // behind systemd-resolved
	"/run/NetworkManager/no-stub-resolv.conf", // behind NetworkManager's dnsmasq
}

// Find returns the path of the file with the host's real (non-loopback) name servers, or
// /etc/resolv.conf if no file has any.
func Find() string { return find(candidates) }

func find(paths []string) string {
	for _, path := range paths {
		if servers, err := Servers(path); err == nil && len(servers) > 0 {
			return path
		}
	}
	return paths[0]
}

// Servers returns the name servers of a resolv.conf file, except those that mean the host itself.
// A missing file has none.
func Servers(path string) ([]netip.Addr, error) {
	text, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var servers []netip.Addr
	for line := range strings.Lines(string(text)) {
		words := strings.Fields(line)
		if len(words) < 2 || words[0] != "nameserver" {
			continue
		}
		if a, err := netip.ParseAddr(words[1]); err == nil && !a.IsLoopback() && !a.IsUnspecified() {
			servers = append(servers, a)
		}
	}
	return servers, nil
}
