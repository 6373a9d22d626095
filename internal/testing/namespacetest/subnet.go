package namespacetest

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"testing"
)

// Subnet is an IPv4 /24 that belongs to one test.
type Subnet struct {
	netip.Prefix
	// Name is unique too, and valid for a cluster, a link and a cgroup.
	Name string
}

// ReserveSubnet returns a subnet that no other test uses until this one ends, in any process.
func ReserveSubnet(t testing.TB) Subnet {
	t.Helper()
	used, err := net.InterfaceAddrs()
	if err != nil {
		t.Fatal(err)
	}
	for i := range 256 {
		n := byte(os.Getpid() + i)
		s := Subnet{netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 215, n, 0}), 24), fmt.Sprintf("xt%06x%02x", os.Getpid(), n)}
		if slices.ContainsFunc(used, func(a net.Addr) bool { return a.String() == s.Host(1).String()+"/24" }) {
			continue // A killed test has left its bridge.
		}
		// An abstract socket is a lock that the kernel releases with the process.
		if lock, err := net.Listen("unix", "@xebec-test-"+s.String()); err == nil {
			t.Cleanup(func() { lock.Close() })
			return s
		}
	}
	t.Fatal("all subnets of 10.215.0.0/16 are in use: delete the bridges xt* that earlier tests have left")
	return Subnet{}
}

// Host returns the address that ends with n.
func (s Subnet) Host(n byte) netip.Addr {
	a := s.Addr().As4()
	a[3] = n
	return netip.AddrFrom4(a)
}
