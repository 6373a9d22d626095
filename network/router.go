package network

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/vishvananda/netlink"

	"github.com/xebec-io/xebec/network/internal/wireguard"
)

// The tunnels' devices, and the bytes that they add to a packet.
const (
	vxlanLink         = "xebec-vxlan"
	vxlanOverhead     = 50
	wireGuardLink     = "xebec-wg"
	wireGuardOverhead = 60
)

// router owns the kernel's state. Only the goroutine of reconcile calls prepare and sync.
type router struct {
	Config
	isNode    bool
	rules     *ruleSet
	wireGuard *wireguard.Device // nil unless a path needs it

	state  atomic.Pointer[state] // of the last sync, for the announcements and probes
	synced chan struct{}         // signaled after each sync
}

type state struct {
	self  host
	paths []path
	mtu   int   // between the hosts
	err   error // of the sync
}

func newRouter(c Config, isNode bool) (*router, error) {
	rules, err := openRuleSet()
	return &router{Config: c, isNode: isNode, rules: rules, synced: make(chan struct{}, 1)}, err
}

func (r *router) close() error {
	if r.wireGuard != nil {
		r.wireGuard.Close()
	}
	return r.rules.close()
}

// prepare sets up or repairs the node-local state: masquerading, sysctls and the Service route.
func (r *router) prepare() error {
	if !r.isNode {
		return nil
	}
	if r.Mode == None {
		return errors.Join(setKernelOptions(), routeServices(r.Config))
	}
	// Rules from before a restart are better than any that can be written without the list of hosts.
	var err error
	if r.state.Load() == nil && !r.rules.exists() {
		err = r.rules.write(ruleConfig{pods: r.PodRange})
	} else if r.state.Load() != nil {
		err = r.rules.repair()
	}
	return errors.Join(err, setKernelOptions(), routeServices(r.Config))
}

// sync makes links, routes and rules match the hosts. A failure of one part does not stop the others.
func (r *router) sync(hosts []host) error {
	s := &state{self: host{name: r.NodeName, address: r.Address, isNode: r.isNode}}
	if r.Self != nil {
		s.self.mode = cmp.Or(r.Mode, Auto)
	}
	if i := slices.IndexFunc(hosts, func(h host) bool { return r.isNode && h.isNode && h.name == r.NodeName }); i >= 0 {
		s.self.pods = hosts[i].pods
	}
	defer notify(r.synced)
	defer r.state.Store(s)
	if r.Mode == None {
		s.err = errors.Join(writeRoutes(nil, netip.Prefix{}), removeLinks(vxlanLink, wireGuardLink), r.rules.write(ruleConfig{}))
		return s.err
	}
	links, err := localSubnets()
	if s.err = err; err != nil {
		return err
	}
	s.paths, s.mtu = paths(s.self, hosts, links), r.mtu()
	rules := ruleConfig{tunnels: slices.ContainsFunc(s.paths, func(p path) bool { return p.transport != direct })}
	if r.isNode {
		rules.pods = r.PodRange
	}
	for _, p := range using(s.paths, overVXLAN) {
		rules.vxlanPeers = append(rules.vxlanPeers, p.address)
	}
	// The rules come first, so that VXLAN never listens without its filter.
	s.err = errors.Join(r.rules.write(rules), syncBridge(s), syncVXLAN(s), r.syncWireGuard(s), writeRoutes(routes(s.paths), r.PodRange))
	return s.err
}

func using(paths []path, t transport) []path {
	return slices.DeleteFunc(slices.Clone(paths), func(p path) bool { return p.transport != t })
}

func (r *router) syncWireGuard(s *state) (err error) {
	paths := using(s.paths, overWireGuard)
	if len(paths) == 0 && s.self.mode != WireGuard || s.self.mode == "" {
		if r.wireGuard != nil {
			r.wireGuard.Close()
			r.wireGuard = nil
		}
		return removeLinks(wireGuardLink)
	}
	link, err := netlink.LinkByName(wireGuardLink)
	if r.wireGuard != nil && err != nil {
		r.wireGuard.Close()
		r.wireGuard = nil
	}
	if r.wireGuard == nil {
		if r.wireGuard, err = wireguard.Open(wireGuardLink, WireGuardPort, filepath.Join(r.StateDir, "wireguard.key"), r.Logger); err != nil {
			return fmt.Errorf("WireGuard: %w", err)
		}
		if link, err = netlink.LinkByName(wireGuardLink); err != nil {
			return err
		}
	}
	s.self.key = r.wireGuard.PublicKey()
	peers := map[string]wireguard.Peer{}
	for _, p := range paths {
		if p.key != "" {
			peers[p.key] = wireguard.Peer{Endpoint: netip.AddrPortFrom(p.address, WireGuardPort), Allowed: p.destination()}
		}
	}
	return errors.Join(configureTunnel(link, s, wireGuardOverhead), r.wireGuard.SetPeers(peers))
}
