// Package ipvs is the proxy's backend that has the kernel's IPVS choose the endpoints.
//
// Each frontend of a Service is a virtual server. Package nft still does the rest: source ranges,
// masquerading, rejections, host ports, and the exceptions from externalTrafficPolicy for pods.
//
// IPVS sees only packets that are delivered locally. kube-proxy therefore puts all Service addresses
// on an interface, which takes all their ports and makes the node answer ARP for them. Here nftables
// marks the packets of frontends, and a routing rule delivers just those locally.
package ipvs

import (
	"errors"
	"maps"
	"slices"

	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/proxy/nft"
	"github.com/xebec-io/xebec/proxy/rules"
)

// Kernel is the backend for one network namespace. It is not safe for concurrent use.
type Kernel struct {
	balancer
	tables   *nft.Kernel
	families []dualstack.Family
	routed   bool         // the routing rules are in place
	unsent   rules.Change // what tables has not got yet
}

// Open connects to the kernel, and changes nothing. addresses are the node's own.
func Open(network nft.Config, addresses dualstack.Addresses, scheduler string) (*Kernel, error) {
	d, err := openDriver()
	if err != nil {
		return nil, err
	}
	network.IPVS, network.IPVSAddresses = true, addresses.All()
	tables, err := network.Open()
	if err != nil {
		d.close()
		return nil, err
	}
	k := &Kernel{balancer: newBalancer(d, scheduler, addresses), tables: tables, unsent: rules.Change{}}
	for _, p := range network.ServiceRanges {
		k.families = append(k.families, dualstack.FamilyOf(p.Addr()))
	}
	return k, nil
}

// Close leaves everything in place.
func (k *Kernel) Close() error {
	k.driver.close()
	return k.tables.Close()
}

// Update programs a change. After an error, the next call completes it. A packet that is marked for
// a missing virtual server would reach the node's own ports, so servers come first and go last.
func (k *Kernel) Update(change rules.Change) error {
	maps.Copy(k.unsent, change)
	k.change(change)
	if !k.routed {
		if err := route(k.families); err != nil {
			return err
		}
		k.routed = true
	}
	if err := k.write(false); err != nil {
		return err
	}
	change, k.unsent = k.unsent, rules.Change{}
	if err := k.tables.Update(change); err != nil {
		return err
	}
	return k.write(true)
}

// Intact reports whether all is as written. It reads all virtual servers.
func (k *Kernel) Intact() bool {
	k.routed = k.routed && isRouted(k.families)
	tables, servers := k.tables.Intact(), k.intact()
	return k.routed && tables && servers
}

// Tidy deletes the former endpoints that the last Intact found without connections, and stale flows.
func (k *Kernel) Tidy() error { return errors.Join(k.deleteDrained(), k.tables.Tidy()) }

// Remove deletes the virtual servers and the routing rules, if there are any.
func Remove() error {
	all := []dualstack.Family{dualstack.IPv4, dualstack.IPv6}
	if !slices.ContainsFunc(all, hasRules) {
		return nil // The rules come first and go last.
	}
	if isLoaded() {
		d, err := openDriver()
		if err != nil {
			return err
		}
		defer d.close()
		empty := newBalancer(d, "", dualstack.Addresses{})
		if err := empty.write(true); err != nil {
			return err
		}
	}
	return unroute(all)
}
