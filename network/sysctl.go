//go:build linux && !client

package network

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/linux/kmod"
)

const (
	ipv6Conf     = "/proc/sys/net/ipv6/conf/"
	bridgeFilter = "/proc/sys/net/bridge/bridge-nf-call-"
)

// Sysctl is a kernel setting.
type Sysctl struct{ Path, Value string }

// Sysctls returns what [Run] sets on the host, in that order. The node forwards packets, and passes
// bridged packets through netfilter. Without the latter, a pod that reaches its neighbour through a
// Service gets responses from the neighbour's address and drops them.
func (c Config) Sysctls() []Sysctl {
	var list []Sysctl
	if c.podRanges().Of(dualstack.IPv4).IsValid() {
		list = append(list, Sysctl{"/proc/sys/net/ipv4/ip_forward", "1"}, Sysctl{bridgeFilter + "iptables", "1"})
	}
	if c.podRanges().Of(dualstack.IPv6).IsValid() {
		list = append(list, keepAdvertisements()...)
		list = append(list, Sysctl{ipv6Conf + "all/forwarding", "1"}, Sysctl{bridgeFilter + "ip6tables", "1"})
	}
	return list
}

// keepAdvertisements returns the settings with which the interfaces that accept router
// advertisements go on doing so once they forward. Otherwise the host would lose its default route.
func keepAdvertisements() []Sysctl {
	var list []Sysctl
	links, _ := os.ReadDir(ipv6Conf) // Without IPv6, enabling forwarding fails next.
	for _, link := range links {
		name := link.Name()
		skip := slices.Contains([]string{"all", "default", "lo", podLink, vxlanLink, wireGuardLink}, name)
		if dir := ipv6Conf + name; !skip && readSysctl(dir+"/accept_ra") == "1" && readSysctl(dir+"/forwarding") == "0" {
			list = append(list, Sysctl{dir + "/accept_ra", "2"})
		}
	}
	return list
}

func (c Config) setSysctls() error {
	if _, err := os.Stat(bridgeFilter + "iptables"); errors.Is(err, fs.ErrNotExist) {
		if err := kmod.Load("br_netfilter"); err != nil {
			return fmt.Errorf("pods cannot use Services or DNS: %w", err)
		}
	}
	for _, s := range c.Sysctls() {
		if err := s.set(); err != nil {
			return err
		}
	}
	return nil
}

// prepareIPv6 readies one of our links for IPv6. Pods must not become the host's routers, and
// duplicate address detection would only delay their first packets.
func prepareIPv6(link string) error {
	dir := ipv6Conf + link
	return errors.Join(Sysctl{dir + "/accept_ra", "0"}.set(), Sysctl{dir + "/accept_dad", "0"}.set(), Sysctl{dir + "/disable_ipv6", "0"}.set())
}

func (s Sysctl) set() error {
	if readSysctl(s.Path) == s.Value {
		return nil
	}
	if err := os.WriteFile(s.Path, []byte(s.Value), 0); err != nil {
		return fmt.Errorf("set sysctl: %w", err)
	}
	return nil
}

// readSysctl returns "" if there is no such setting.
func readSysctl(path string) string {
	text, _ := os.ReadFile(path)
	return strings.TrimSpace(string(text))
}
