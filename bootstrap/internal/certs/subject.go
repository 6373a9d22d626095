package certs

import (
	"crypto/x509"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/xebec-io/xebec/internal/pki"
)

// withNames adds DNS names and IP addresses to a subject, skipping those that it already has.
func withNames(s pki.Subject, lists ...[]string) pki.Subject {
	all := sets.New(slices.Concat(lists...)...).Insert(namesOf(s)...)
	s.DNSNames, s.IPs = nil, nil
	for _, name := range sets.List(all) {
		if address, err := netip.ParseAddr(name); err == nil {
			if ip := net.IP(address.AsSlice()); !slices.ContainsFunc(s.IPs, ip.Equal) {
				s.IPs = append(s.IPs, ip)
			}
		} else if name = strings.ToLower(name); !slices.Contains(s.DNSNames, name) {
			s.DNSNames = append(s.DNSNames, name)
		}
	}
	return s
}

func withoutAddresses(s pki.Subject, addresses []netip.Addr) pki.Subject {
	s.IPs = slices.DeleteFunc(slices.Clone(s.IPs), func(ip net.IP) bool {
		return slices.ContainsFunc(addresses, func(a netip.Addr) bool { return ip.Equal(a.AsSlice()) })
	})
	return s
}

// namesOf returns the DNS names and IP addresses of a subject.
func namesOf(s pki.Subject) []string {
	names := slices.Clone(s.DNSNames)
	for _, ip := range s.IPs {
		names = append(names, ip.String())
	}
	return names
}

// sameSubject compares user, groups and names, in any order.
func sameSubject(a, b pki.Subject) bool {
	same := func(a, b []string) bool { return sets.New(a...).Equal(sets.New(b...)) }
	return a.User == b.User && same(a.Groups, b.Groups) && same(namesOf(a), namesOf(b))
}

// due reports whether the dates of a certificate call for a new one: it is past half of its
// lifetime, it is not valid yet (the clock was set back), or it lasts longer than a lifetime that
// was configured since.
func due(c *x509.Certificate, lifetime time.Duration, now time.Time) bool {
	return !now.Before(pki.RenewAt(c)) || now.Before(c.NotBefore) ||
		lifetime != 0 && c.NotAfter.Sub(pki.IssuedAt(c)) > lifetime+time.Second // dates are in whole seconds
}
