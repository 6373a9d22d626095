package nft

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/netip"
	"syscall"
	"testing"
	"time"

	"github.com/google/nftables"
	"github.com/vishvananda/netlink"
	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/internal/testing/namespacetest"
	"github.com/xebec-io/xebec/proxy/rules"
)

var serviceRange = netip.MustParsePrefix("10.96.0.0/16")

// enterNamespace moves the test into a new network namespace, in which the pods are the addresses
// 10.1.0.1 to 10.1.0.5 of one link.
func enterNamespace(t *testing.T) {
	t.Helper()
	namespacetest.Enter(t)
	if err := netlink.LinkAdd(&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "pods"}}); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"lo", "pods"} {
		link, err := netlink.LinkByName(name)
		if err != nil {
			t.Fatal(err)
		}
		if err := netlink.LinkSetUp(link); err != nil {
			t.Fatal(err)
		}
		if name == "pods" {
			for i := 1; i <= 5; i++ {
				addr, _ := netlink.ParseAddr(fmt.Sprintf("10.1.0.%d/24", i))
				if err := netlink.AddrAdd(link, addr); err != nil {
					t.Fatal(err)
				}
			}
			_, dst, _ := net.ParseCIDR(serviceRange.String())
			if err := netlink.RouteAdd(&netlink.Route{LinkIndex: link.Attrs().Index, Dst: dst, Src: net.IPv4(10, 1, 0, 1)}); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// listen creates a pod that sends its address to every client that connects.
func listen(t *testing.T, i int) netip.AddrPort {
	t.Helper()
	l, err := net.Listen("tcp", fmt.Sprintf("10.1.0.%d:8080", i))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			fmt.Fprint(c, l.Addr())
			c.Close()
		}
	}()
	return netip.MustParseAddrPort(l.Addr().String())
}

// reached connects n times and counts the responses by pod. "refused" counts the connections that
// were rejected immediately.
func reached(t *testing.T, address string, n int) map[string]int {
	t.Helper()
	got := map[string]int{}
	for range n {
		c, err := net.DialTimeout("tcp", address, time.Minute)
		if errors.Is(err, syscall.ECONNREFUSED) {
			got["refused"]++
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		who, err := io.ReadAll(c)
		c.Close()
		if err != nil {
			t.Fatal(err)
		}
		got[string(who)]++
	}
	return got
}

func frontend(address string) rules.Frontend {
	a := netip.MustParseAddrPort(address)
	return rules.Frontend{Address: a.Addr(), Port: a.Port(), Protocol: corev1.ProtocolTCP}
}

func TestKernel(t *testing.T) {
	enterNamespace(t)
	k, err := Open(serviceRange)
	if err != nil {
		t.Fatal(err)
	}
	defer k.Close()
	apply := func(table rules.Table) {
		t.Helper()
		if err := k.Apply(table); err != nil {
			t.Fatal(err)
		}
	}
	a, b, c := listen(t, 1), listen(t, 2), listen(t, 3)
	web, other, node := frontend("10.96.0.7:80"), frontend("10.96.0.8:80"), frontend("0.0.0.0:30080")

	apply(rules.Table{
		web:   {Endpoints: []netip.AddrPort{a, b}},
		other: {Endpoints: []netip.AddrPort{c}},
		node:  {Endpoints: []netip.AddrPort{a, b, c}, Masquerade: true},
	})
	if got := reached(t, "10.96.0.7:80", 40); got[a.String()] == 0 || got[b.String()] == 0 || len(got) != 2 {
		t.Errorf("two endpoints share the connections: got %v", got)
	}
	if got := reached(t, "10.1.0.4:30080", 60); len(got) != 3 || got["refused"] > 0 {
		t.Errorf("a node port leads to all three endpoints: got %v", got)
	}

	apply(rules.Table{web: {Endpoints: []netip.AddrPort{b}}, other: {}})
	if got := reached(t, "10.96.0.7:80", 10); got[b.String()] != 10 {
		t.Errorf("one endpoint left: got %v", got)
	}
	if got := reached(t, "10.96.0.8:80", 1); got["refused"] != 1 {
		t.Errorf("no endpoint: got %v; clients must learn it at once", got)
	}
	if got := reached(t, "10.1.0.4:30080", 1); got["refused"] != 1 {
		t.Errorf("the node port is gone: got %v", got)
	}

	// A new process replaces what the old one left.
	again, err := Open(serviceRange)
	if err != nil {
		t.Fatal(err)
	}
	defer again.Close()
	if err := again.Apply(rules.Table{other: {Endpoints: []netip.AddrPort{a}}}); err != nil {
		t.Fatal(err)
	}
	if got := reached(t, "10.96.0.7:80", 1); got["refused"] != 1 {
		t.Errorf("a frontend of the old process: got %v", got)
	}
	if got := reached(t, "10.96.0.8:80", 1); got[a.String()] != 1 {
		t.Errorf("a frontend of the new process: got %v", got)
	}
	if err := again.Remove(); err != nil {
		t.Fatal(err)
	}
	if tables, err := (&nftables.Conn{}).ListTables(); err != nil || len(tables) != 0 {
		t.Errorf("left behind: %v, %v", tables, err)
	}
}

func TestAffinity(t *testing.T) {
	enterNamespace(t)
	k, err := Open(serviceRange)
	if err != nil {
		t.Fatal(err)
	}
	defer k.Close()
	all := []netip.AddrPort{listen(t, 1), listen(t, 2), listen(t, 3), listen(t, 4)}
	web := frontend("10.96.0.7:80")
	if err := k.Apply(rules.Table{web: {Endpoints: all, Affinity: time.Hour}}); err != nil {
		t.Fatal(err)
	}
	first := reached(t, "10.96.0.7:80", 20)
	if len(first) != 1 || first["refused"] > 0 {
		t.Fatalf("one client, one endpoint: got %v", first)
	}

	// Its endpoint goes: the client gets another one, and stays there.
	var rest []netip.AddrPort
	for _, e := range all {
		if first[e.String()] == 0 {
			rest = append(rest, e)
		}
	}
	if err := k.Apply(rules.Table{web: {Endpoints: rest, Affinity: time.Hour}}); err != nil {
		t.Fatal(err)
	}
	second := reached(t, "10.96.0.7:80", 20)
	if len(second) != 1 || second["refused"] > 0 {
		t.Fatalf("after its endpoint went: got %v", second)
	}
	for who := range second {
		if first[who] != 0 {
			t.Errorf("the client still goes to %s", who)
		}
	}
}

// Thousands of Services arrive in one transaction of many messages.
func TestManyServices(t *testing.T) {
	enterNamespace(t)
	k, err := Open(serviceRange)
	if err != nil {
		t.Fatal(err)
	}
	defer k.Close()
	a := listen(t, 1)
	table := rules.Table{}
	for i := range 5000 {
		f := frontend("10.96.0.0:80")
		f.Address = netip.AddrFrom4([4]byte{10, 96, byte(i >> 8), byte(i)})
		table[f] = rules.Target{Endpoints: []netip.AddrPort{a}}
	}
	if err := k.Apply(table); err != nil {
		t.Fatal(err)
	}
	if got := reached(t, "10.96.19.135:80", 1); got[a.String()] != 1 {
		t.Errorf("the last of them: got %v", got)
	}
}

// A restarted proxy may wait a long time for the API server. Clients are unaffected during and
// after the wait.
func TestRestartKeepsServicesAndAffinity(t *testing.T) {
	enterNamespace(t)
	table := rules.Table{frontend("10.96.0.7:80"): {
		Endpoints: []netip.AddrPort{listen(t, 1), listen(t, 2), listen(t, 3), listen(t, 4)}, Affinity: time.Hour,
	}}
	var first map[string]int
	for restart := range 6 {
		k, err := Open(serviceRange)
		if err != nil {
			t.Fatal(err)
		}
		defer k.Close()
		if restart > 0 {
			if got := reached(t, "10.96.0.7:80", 1); !maps.Equal(got, first) {
				t.Fatalf("before the first Apply: got %v, want %v", got, first)
			}
		}
		if err := k.Apply(table); err != nil {
			t.Fatal(err)
		}
		if got := reached(t, "10.96.0.7:80", 1); restart == 0 {
			first = got
		} else if !maps.Equal(got, first) {
			t.Fatalf("after the first Apply: got %v, want %v", got, first)
		}
	}
}

func TestFlushIsNoticedAndRepaired(t *testing.T) {
	enterNamespace(t)
	k, err := Open(serviceRange)
	if err != nil {
		t.Fatal(err)
	}
	defer k.Close()
	a := listen(t, 1)
	other := &nftables.Conn{}
	for _, flush := range []func(){other.FlushRuleset, func() { other.FlushTable(k.tables[0].tx.Table) }, other.FlushRuleset} {
		if err := k.Apply(rules.Table{frontend("10.96.0.7:80"): {Endpoints: []netip.AddrPort{a}}}); err != nil {
			t.Fatal(err)
		}
		if got := reached(t, "10.96.0.7:80", 1); got[a.String()] != 1 || !k.Intact() {
			t.Fatalf("after Apply: reached %v, intact %v", got, k.Intact())
		}
		flush()
		if err := other.Flush(); err != nil || k.Intact() {
			t.Fatalf("the flush went unnoticed (error %v)", err)
		}
	}
}

func TestUnusedChainsAreDropped(t *testing.T) {
	enterNamespace(t)
	k, err := Open(serviceRange)
	if err != nil {
		t.Fatal(err)
	}
	defer k.Close()
	web := rules.Frontend{Address: netip.MustParseAddr("10.96.0.10"), Port: 80, Protocol: corev1.ProtocolTCP}
	for i := range spareChains + 10 {
		target := &rules.Target{Endpoints: []netip.AddrPort{netip.MustParseAddrPort("10.1.0.1:8080")}, Affinity: time.Duration(1+i) * time.Second}
		if err := k.Update(rules.Change{web: target}); err != nil {
			t.Fatal(err)
		}
	}
	if chains, err := k.conn.ListChainsOfTableFamily(nftables.TableFamilyIPv4); err != nil || len(chains) >= spareChains {
		t.Errorf("one Service has left %d chains (%v)", len(chains), err)
	}
}
