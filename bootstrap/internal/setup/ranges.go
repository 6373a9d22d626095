package setup

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/bootstrap/internal/preflight"
	"github.com/xebec-io/xebec/controllers/nodeipam"
	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/network"
)

// defaultPodRanges are those of Init. They have room for 1,024 and 65,536 nodes.
func defaultPodRanges() dualstack.Ranges {
	return dualstack.Ranges{netip.MustParsePrefix("10.244.0.0/14"), phase.IPv6PodRange}
}

// DefaultRanges returns the ranges that Init takes for both families, in the form of the flags.
func DefaultRanges() (pods, services string) {
	return defaultPodRanges().String(), phase.DefaultServiceRanges().String()
}

// useCluster records the settings of the cluster, which are zero for a new one, and chooses the
// host's addresses. It rejects choices that contradict the cluster. The host that creates it, and a
// master that is set up already, may add an IP family.
func (s *setup) useCluster(pods, services dualstack.Ranges, domain string) error {
	r := s.record
	if cmp.Or(s.ClusterDomain, domain) != domain {
		return fmt.Errorf("the cluster has --cluster-domain %s, which cannot be changed: leave this setting out", domain)
	}
	// The record is ahead of a master that has not been given the second family yet.
	pods, _ = extend(pods, r.PodRanges)
	services, _ = extend(services, r.ServiceRanges)
	newPods, newServices, err := s.wantedRanges(pods, services)
	if err != nil {
		return err
	}
	if mayAdd := !pods[0].IsValid() || r.Master && s.again; !mayAdd && (newPods != pods || newServices != services) {
		return fmt.Errorf("the cluster has only the pod range %s: leave the second IP family out, or add it on the masters first", pods)
	}
	if err := (network.Config{
		PodRange: newPods[0], SecondaryPodRange: newPods[1], ServiceRange: newServices[0], SecondaryServiceRange: newServices[1],
		Address: r.Address, SecondaryAddress: s.SecondaryAddress,
	}).Validate(); err != nil {
		return err
	}
	if err := s.checkSizes(added(pods, newPods), added(services, newServices)); err != nil {
		return err
	}
	familyAdded := r.PodRanges != newPods
	r.PodRanges, r.ServiceRanges, r.ClusterDomain = newPods, newServices, domain
	return s.chooseAddresses(familyAdded)
}

// wantedRanges returns the cluster's ranges with the families that the user's choices add.
func (s *setup) wantedRanges(oldPods, oldServices dualstack.Ranges) (pods, services dualstack.Ranges, err error) {
	families, err := dualstack.ParseFamilies(s.IPFamilies)
	if err != nil {
		return pods, services, fmt.Errorf("--ip-families %q: %w", s.IPFamilies, err)
	}
	pods, podsFit := extend(oldPods, dualstack.Ranges{s.PodRange, s.SecondaryPodRange})
	services, servicesFit := extend(oldServices, dualstack.Ranges{s.ServiceRange, s.SecondaryServiceRange})
	if !podsFit || !servicesFit {
		return pods, services, fmt.Errorf("the cluster has --cluster-cidr %s and --service-cluster-ip-range %s, which cannot be changed: "+
			"leave these settings out", oldPods, oldServices)
	}
	implied := slices.MaxFunc([][]dualstack.Family{pods.Families(), services.Families()}, func(a, b []dualstack.Family) int { return len(a) - len(b) })
	if shared := min(len(families), len(implied)); !slices.Equal(families[:shared], implied[:shared]) {
		return pods, services, fmt.Errorf("--ip-families %s contradicts the cluster's ranges, whose families are %s", s.IPFamilies, dualstack.FormatFamilies(implied))
	}
	if len(families) < len(implied) {
		families = implied
	}
	if len(families) == 0 {
		families = s.hostFamilies()
	}
	for i, f := range families {
		pods[i], services[i] = cmp.Or(pods[i], defaultPodRanges().Of(f)), cmp.Or(services[i], phase.DefaultServiceRanges().Of(f))
	}
	return pods, services, nil
}

// extend fills in what have lacks from more. It returns have and false if they differ otherwise.
func extend(have, more dualstack.Ranges) (dualstack.Ranges, bool) {
	result := have
	for i := range result {
		if result[i] = cmp.Or(have[i], more[i]); cmp.Or(more[i], result[i]) != result[i] {
			return have, false
		}
	}
	return result, true
}

func added(before, after dualstack.Ranges) []netip.Prefix { return after.All()[len(before.All()):] }

// hostFamilies returns the families of a new cluster for which nothing else names any: those of the
// given addresses, or else IPv4, unless the host has only IPv6.
func (s *setup) hostFamilies() []dualstack.Family {
	var families []dualstack.Family
	for _, a := range (dualstack.Addresses{s.Address, s.SecondaryAddress}).All() {
		families = append(families, dualstack.FamilyOf(a))
	}
	if families != nil {
		return families
	}
	_, err4 := preflight.DefaultAddress(dualstack.IPv4)
	_, err6 := preflight.DefaultAddress(dualstack.IPv6)
	if errors.Is(err4, preflight.ErrNoAddress) && !errors.Is(err6, preflight.ErrNoAddress) {
		return []dualstack.Family{dualstack.IPv6}
	}
	return []dualstack.Family{dualstack.IPv4}
}

// checkSizes rejects new ranges that are too small, before they are recorded for good.
func (s *setup) checkSizes(pods, services []netip.Prefix) error {
	var errs []error
	for _, p := range pods {
		pool := nodeipam.Pool{Range: p, Bits: s.NodeCIDRBitsIPv4}
		if p.Addr().Is6() {
			pool.Bits = s.NodeCIDRBitsIPv6
		}
		errs = append(errs, pool.Validate())
		if s.record.Node && pool.Validate() == nil {
			errs = append(errs, pool.CheckRoom(s.MaxPods))
		}
	}
	for _, p := range services {
		errs = append(errs, phase.CheckServiceRange(p))
	}
	return errors.Join(errs...)
}

// chooseAddresses finds the addresses that were not given. It looks for a secondary one only when
// the family is new to this host, so that a later run does not change the host's addresses unasked.
func (s *setup) chooseAddresses(familyAdded bool) (err error) {
	r, families := s.record, s.record.PodRanges.Families()
	if s.towardMaster.IsValid() && dualstack.FamilyOf(s.towardMaster) == families[0] {
		r.Address = cmp.Or(r.Address, s.towardMaster)
	}
	if !r.Address.IsValid() {
		if r.Address, err = preflight.DefaultAddress(families[0]); err != nil {
			return err
		}
	}
	r.SecondaryAddress = cmp.Or(s.SecondaryAddress, r.SecondaryAddress)
	if len(families) == 1 || r.SecondaryAddress.IsValid() || !familyAdded {
		return nil
	}
	r.SecondaryAddress, err = preflight.DefaultAddress(families[1])
	if errors.Is(err, preflight.ErrNoAddress) {
		fmt.Fprintf(s.progress, "warning: this host has no %s address, so its pods can use %[1]s only within the cluster\n", families[1])
		return nil
	}
	return err
}
