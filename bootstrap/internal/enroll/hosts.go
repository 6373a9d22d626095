package enroll

import (
	"context"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/internal/kube/nodeaddress"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

// describe gathers the hosts from the store's members, the API's endpoints, the Node objects and
// the host records. Each of them knows hosts that the others may not.
func (s *Server) describe(ctx context.Context, k kubernetes.Interface) (Info, error) {
	info := Info{
		PodRanges: s.PodRanges, ServiceRanges: s.ServiceRanges, NodeCIDRBits: s.NodeCIDRBits,
		ClusterDomain: s.Master.Domain(), Network: s.Network, Hardened: s.Hardened,
		SANs: s.Master.SANs, APIAddress: s.Master.APIAddress, Lifetime: s.Master.Lifetime, SharedFlags: s.SharedFlags,
		ProxyMode: s.ProxyMode, IPVSScheduler: s.IPVSScheduler, Issuer: s.Issuer, Version: release.Version,
	}
	if s.Format != nil {
		info.Format = s.Format(ctx)
	}
	var err error
	if info.Masters, err = Masters(ctx, k); err != nil {
		return Info{}, err
	}
	info.add(Host{Name: s.Master.Name, Address: s.Master.Address, Master: true})
	for _, m := range s.Members().Members {
		info.PeerURLs = append(info.PeerURLs, m.PeerURLs...)
		for _, peer := range m.PeerURLs {
			if u, err := url.Parse(peer); err == nil {
				address, _ := netip.ParseAddr(u.Hostname()) // zero for a DNS name
				info.add(Host{Name: m.Name, Address: address, Master: true})
			}
		}
	}
	info.mergeMasters(s.APIPort)

	nodes, err := k.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return Info{}, err
	}
	for _, n := range nodes.Items {
		h := Host{Name: n.Name, Node: true}
		h.Address, _ = netip.ParseAddr(nodeaddress.First(&n)) // zero if the node reports nonsense
		info.add(h)
	}
	records, err := Records(ctx, k)
	if err != nil {
		return Info{}, err
	}
	for _, h := range records {
		// A record lags behind a host that has moved, and must not keep the old address taken: two
		// hosts may have swapped theirs.
		if i := slices.IndexFunc(info.Hosts, func(live Host) bool { return live.Name == h.Name && live.Address.IsValid() }); i >= 0 && h.Address.IsValid() {
			h.Address = info.Hosts[i].Address
		}
		if h.Address.IsValid() {
			info.add(h)
		}
	}
	return info, nil
}

// Records lists the hosts that have begun to join. Those that were removed since have no address.
func Records(ctx context.Context, k kubernetes.Interface) ([]Host, error) {
	records, err := secrets(k).List(ctx, metav1.ListOptions{FieldSelector: "type=" + string(recordType)})
	if err != nil {
		return nil, err
	}
	var hosts []Host
	for _, secret := range records.Items {
		// A damaged record fails the requests for its own name, and no others.
		if r, err := decodeRecord(&secret); err == nil {
			hosts = append(hosts, Host{Name: strings.TrimPrefix(secret.Name, identity.HostRecordPrefix), Address: r.Address, Master: r.Master, Node: len(r.Keys) > 0})
		}
	}
	return hosts, nil
}

// add merges h into the entry with the same name and address, or appends it. A master's record
// replaces the entry of its store member, which has no name until it has started.
func (info *Info) add(h Host) {
	if h.Master && h.Address.IsValid() {
		info.Hosts = slices.DeleteFunc(info.Hosts, func(known Host) bool { return known.Name == "" && known.Address == h.Address })
	}
	for i := range info.Hosts {
		if known := &info.Hosts[i]; known.Name == h.Name && known.Address == h.Address {
			known.Master, known.Node = known.Master || h.Master, known.Node || h.Node
			return
		}
	}
	info.Hosts = append(info.Hosts, h)
}

// mergeMasters completes Masters with the members that are down, and Hosts with the masters that
// are no members because they use an external store.
func (info *Info) mergeMasters(port uint16) {
	// The endpoint of a removed master outlives it for a while, and must not keep its address taken.
	if len(info.PeerURLs) > 0 {
		info.Masters = slices.DeleteFunc(info.Masters, func(master string) bool {
			a, _ := netip.ParseAddrPort(master)
			return !slices.ContainsFunc(info.Hosts, func(h Host) bool { return h.Address == a.Addr() || !h.Address.IsValid() })
		})
	}
	info.LiveMasters = slices.Clone(info.Masters)
	var alive []netip.Addr
	for _, master := range info.Masters {
		if a, err := netip.ParseAddrPort(master); err == nil {
			alive = append(alive, a.Addr())
			if !slices.ContainsFunc(info.Hosts, func(h Host) bool { return h.Address == a.Addr() }) {
				info.add(Host{Address: a.Addr(), Master: true})
			}
		}
	}
	for _, h := range info.Hosts {
		if h.Address.IsValid() && !slices.Contains(alive, h.Address) {
			alive = append(alive, h.Address)
			info.Masters = append(info.Masters, netip.AddrPortFrom(h.Address, port).String())
		}
	}
}

// checkFree rejects a name or an address that is taken. Hosts for which own returns true are the
// requester itself.
func (s *Server) checkFree(ctx context.Context, k kubernetes.Interface, r hostRequest, own func(Host) bool) error {
	info, err := s.describe(ctx, k)
	if err != nil {
		return err
	}
	known := false
	for _, h := range info.Hosts {
		switch {
		case own(h):
			known = known || h.Master && h.Address == r.Address
		case h.Name == r.Name:
			return rejectf(http.StatusConflict, "the name %s is taken by the host at %s: choose another with --name, "+
				"or, if that host is gone for good, run `xebec remove %[1]s` on a master", r.Name, h.Address)
		case h.Address == r.Address:
			return rejectf(http.StatusConflict, "the address %s is taken by host %q: choose another with --address, "+
				"or, if that host is gone for good, remove it with `xebec remove` on a master", r.Address, h.Name)
		}
	}
	if info.PodRanges.Contains(r.Address) && !isGateway(ctx, k, r) || info.ServiceRanges.Contains(r.Address) {
		return rejectf(http.StatusConflict, "the address %s is in the range of pods (%s) or services (%s): choose another with --address",
			r.Address, info.PodRanges, info.ServiceRanges)
	}
	if known || len(r.Requests) == 0 {
		return nil // a master may have the API server's names
	}
	return s.checkReserved(r.Address)
}

// isGateway reports whether a node asks for its own address among its pods, as it does behind a NAT.
func isGateway(ctx context.Context, k kubernetes.Interface, r hostRequest) bool {
	node, err := k.CoreV1().Nodes().Get(ctx, r.Name, metav1.GetOptions{})
	return err == nil && slices.Contains(nodeaddress.Gateways(node), r.Address)
}

// checkReserved rejects an address by which clients verify the API server.
func (s *Server) checkReserved(address netip.Addr) error {
	// The certificate may have more addresses than the flags, such as that of a load balancer.
	api, err := pki.ReadCertificate(s.CertDir, certs.APIServer)
	if slices.Contains(s.Master.SANs, address.String()) || err == nil && api.VerifyHostname(address.String()) == nil {
		return rejectf(http.StatusConflict, "the address %s belongs to the API server's certificate: choose another with --address", address)
	}
	return nil
}
