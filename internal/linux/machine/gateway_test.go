package machine

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"

	"github.com/xebec-io/xebec/internal/linux/linkdevice"
	"github.com/xebec-io/xebec/internal/testing/namespacetest"
)

var testBridge = Bridge{Name: "bridge", Address: netip.MustParsePrefix("10.213.7.1/24"), Contained: []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16")}}

var secondBridge = Bridge{Name: "second", Address: netip.MustParsePrefix("10.213.8.1/24")}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// neighbour makes a network namespace whose default route is this host's link of that name.
func neighbour(t *testing.T, link, router string, addresses ...string) netns.NsHandle {
	host, err := netns.Get()
	must(t, err)
	defer host.Close()
	ns, err := netns.New()
	must(t, err)
	t.Cleanup(func() { ns.Close() })
	eth0 := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "eth0"}, PeerName: link, PeerNamespace: netlink.NsFd(host)}
	must(t, netlink.LinkAdd(eth0))
	must(t, netlink.LinkSetUp(eth0))
	for _, a := range addresses {
		must(t, netlink.AddrAdd(eth0, address(netip.MustParsePrefix(a))))
	}
	must(t, netlink.RouteAdd(&netlink.Route{Gw: net.ParseIP(router)}))
	must(t, netns.Set(host))
	outer, err := netlink.LinkByName(link)
	must(t, err)
	must(t, netlink.LinkSetUp(outer))
	bridges := []Bridge{testBridge, secondBridge}
	if i := slices.IndexFunc(bridges, func(b Bridge) bool { return router == b.Address.Addr().String() }); i >= 0 {
		must(t, netlink.LinkSetMaster(outer, &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: bridges[i].Name}}))
	} else {
		must(t, netlink.AddrAdd(outer, address(netip.MustParsePrefix(router+"/24"))))
	}
	return ns
}

// sourceSeen sends datagrams, and returns the source address with which one arrives, or "".
func sourceSeen(t *testing.T, from netns.NsHandle, source string, to netns.NsHandle, target string, port int, within time.Duration) string {
	host, err := netns.Get()
	must(t, err)
	defer func() { must(t, netns.Set(host)); host.Close() }()
	must(t, netns.Set(to))
	server, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.ParseIP(target), Port: port})
	must(t, err)
	defer server.Close()
	must(t, netns.Set(from))
	client, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.ParseIP(source)})
	must(t, err)
	defer client.Close()
	for end := time.Now().Add(within); time.Now().Before(end); {
		_, err := client.WriteTo([]byte{1}, server.LocalAddr())
		must(t, err)
		must(t, server.SetDeadline(time.Now().Add(50*time.Millisecond)))
		if _, sender, err := server.ReadFromUDP(make([]byte, 1)); err == nil {
			return sender.IP.String()
		}
	}
	return ""
}

func TestWhatCrossesTheBridge(t *testing.T) {
	for _, tc := range []struct {
		name, hostForwards string
		egress             bool
		out, past          string // sources seen: from the machine outside, and from one uplink on the other
	}{
		{"egress", "0", true, "192.0.2.1", ""},
		{"egress on a router", "1", true, "192.0.2.1", "192.0.2.2"},
		{"isolated on a router", "1", false, "", "192.0.2.2"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			namespacetest.Enter(t)
			must(t, os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte(tc.hostForwards), 0))
			g := Gateway{Name: "xb-test", Dir: t.TempDir(), Bridge: testBridge, Egress: tc.egress}
			must(t, NewBridge(g.Bridge))
			inside := neighbour(t, "port", "10.213.7.1", "10.213.7.2/24", "10.244.0.5/32")
			outside := neighbour(t, "wan", "192.0.2.1", "192.0.2.2/24", "10.244.9.9/32")
			vpn := neighbour(t, "vpn", "198.51.100.1", "198.51.100.2/24")
			must(t, netlink.RouteAdd(&netlink.Route{Dst: ipNet(netip.MustParsePrefix("10.244.9.0/24")), Gw: net.ParseIP("192.0.2.2")}))
			must(t, g.sync())
			must(t, g.removeRules()) // as a reload of the host's firewall does
			must(t, g.sync())

			expect := func(from netns.NsHandle, source string, to netns.NsHandle, target, want string) {
				within := patience
				if want == "" {
					within = 150 * time.Millisecond
				}
				if got := sourceSeen(t, from, source, to, target, 0, within); got != want {
					t.Errorf("%s to %s arrives from %q, want %q", source, target, got, want)
				}
			}
			expect(inside, "10.213.7.2", outside, "192.0.2.2", tc.out)
			expect(outside, "192.0.2.2", vpn, "198.51.100.2", tc.past)
			expect(inside, "10.244.0.5", outside, "192.0.2.2", "")
			expect(inside, "10.213.7.2", outside, "10.244.9.9", "")
			expect(outside, "192.0.2.2", inside, "10.213.7.2", "")

			must(t, g.Remove(t.Context()))
			if got := readSysctl(forwardingSysctl("wan")); got != tc.hostForwards {
				t.Errorf("forwarding is left at %s", got)
			}
		})
	}
}

func TestOnlyClusterLinksPassBetweenBridges(t *testing.T) {
	for _, egress := range []bool{true, false} {
		t.Run(fmt.Sprint("egress=", egress), func(t *testing.T) {
			namespacetest.Enter(t)
			must(t, NewBridge(testBridge))
			must(t, NewBridge(secondBridge))
			first, second := neighbour(t, "a", "10.213.7.1", "10.213.7.2/24"), neighbour(t, "b", "10.213.8.1", "10.213.8.2/24")
			outside := neighbour(t, "wan", "192.0.2.1", "192.0.2.2/24")
			must(t, Gateway{Name: "xb-first", Dir: t.TempDir(), Bridge: testBridge, Egress: true}.sync())
			must(t, Gateway{Name: "xb-second", Dir: t.TempDir(), Bridge: secondBridge, Egress: egress}.sync())

			const brief = 150 * time.Millisecond
			want, within := "", brief
			if egress {
				want, within = "10.213.7.2", patience
			}
			if got := sourceSeen(t, first, "10.213.7.2", second, "10.213.8.2", linkdevice.Port, within); got != want {
				t.Errorf("the tunnel arrives from %q, want %q", got, want)
			}
			if sourceSeen(t, first, "10.213.7.2", second, "10.213.8.2", 0, brief) != "" {
				t.Error("another port is open to the other cluster")
			}
			if sourceSeen(t, outside, "192.0.2.2", second, "10.213.8.2", linkdevice.Port, brief) != "" {
				t.Error("the tunnel's port is open to the outside")
			}
		})
	}
}

func TestProxyVariables(t *testing.T) {
	g := Gateway{Bridge: testBridge, NoProxy: []string{".svc"}, Environ: []string{
		"PATH=/bin", "https_proxy=user:secret@localhost:3128", "HTTP_PROXY=http://proxy.test:8080", "no_proxy=corp.test",
	}}
	if got := g.machineEnviron(); !slices.Equal(got, []string{"PATH=/bin"}) {
		t.Errorf("isolated: %q", got)
	}
	g.Egress = true
	for _, want := range []string{
		"HTTPS_PROXY=http://user:secret@10.213.7.1:6455", "http_proxy=http://proxy.test:8080", "NO_PROXY=corp.test,10.213.7.0/24,.svc,10.244.0.0/16",
	} {
		if got := g.machineEnviron(); !slices.Contains(got, want) {
			t.Errorf("%s is missing from %q", want, got)
		}
	}
}
