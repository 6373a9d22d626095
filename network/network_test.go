package network

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/testing/namespacetest"
)

// node takes its addresses separated by commas.
func node(name, addresses string, pods ...string) *corev1.Node {
	n := &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: name},
		Spec:       corev1.NodeSpec{PodCIDRs: pods},
		Status:     corev1.NodeStatus{Addresses: []corev1.NodeAddress{{Type: corev1.NodeHostName, Address: name}}},
	}
	for address := range strings.SplitSeq(addresses, ",") {
		n.Status.Addresses = append(n.Status.Addresses, corev1.NodeAddress{Type: corev1.NodeInternalIP, Address: address})
	}
	return n
}

func TestRoutes(t *testing.T) {
	announcing := func(n *corev1.Node, mode Mode, key string) *corev1.Node {
		n.Annotations = map[string]string{modeAnnotation: string(mode), keyAnnotation: key}
		return n
	}
	w := &hostWatch{podRanges: dualstack.Ranges{netip.MustParsePrefix("10.244.0.0/16")}}
	var hosts []host
	for _, n := range []*corev1.Node{
		announcing(node("self", "10.1.0.1", "10.244.0.0/24"), Auto, ""),
		announcing(node("near", "10.1.0.2", "10.244.1.0/24", "fd00::/64"), Auto, ""),
		announcing(node("far", "10.2.0.2", "10.244.2.0/24"), Auto, ""),
		announcing(node("cloud", "10.1.0.3", "10.244.3.0/24"), VXLAN, ""),
		announcing(node("secret", "10.1.0.4", "10.244.4.0/24"), WireGuard, "key"),
		announcing(node("keyless", "10.1.0.5", "10.244.5.0/24"), WireGuard, ""),
		announcing(node("foreign", "10.1.0.6", "10.244.6.0/24"), None, ""),
		node("old", "10.1.0.7", "10.244.7.0/24"),
		node("greedy", "10.1.0.8", "10.1.0.0/25", "10.244.0.0/8"),
		node("new", "10.1.0.9"),
	} {
		hosts = append(hosts, w.nodeHost(n))
	}
	for _, address := range []string{"10.1.0.20", "10.2.0.20", "10.2.0.2"} { // masters: near, far, and at a node's address
		hosts = append(hosts, host{addresses: dualstack.Addresses{netip.MustParseAddr(address)}, mode: Auto})
	}
	var got []string
	for _, r := range routes(paths(hosts[0], hosts, dualstack.IPv4, []netip.Prefix{netip.MustParsePrefix("10.1.0.0/24")})) {
		got = append(got, fmt.Sprintf("%s via %s dev %q table %d", r.to, r.via, r.device, r.table))
	}
	want := []string{
		`10.244.1.0/24 via 10.1.0.2 dev "" table 254`,
		`10.244.2.0/24 via 10.2.0.2 dev "xebec-vxlan" table 254`,
		`10.244.3.0/24 via 10.1.0.3 dev "xebec-vxlan" table 254`,
		`10.244.4.0/24 via invalid IP dev "" table 254`,
		`10.244.4.0/24 via invalid IP dev "xebec-wg" table 254`,
		`10.244.5.0/24 via invalid IP dev "" table 254`,
		`10.244.7.0/24 via 10.1.0.7 dev "" table 254`,
		`10.2.0.20/32 via 10.2.0.20 dev "xebec-vxlan" table 88`,
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestWriteCNI(t *testing.T) {
	dir := t.TempDir()
	if err := WriteCNI(dir, "/state", nil); err == nil {
		t.Error("no range: no error")
	}
	if err := WriteCNI(dir, "/state", twins("10.244.3.0/24", families("", "ipv4,ipv6").pods).All()); err != nil {
		t.Fatal(err)
	}
	files, err := os.ReadDir(dir)
	if err != nil || len(files) != 1 {
		t.Fatalf("files: %v, %v", files, err)
	}
	got, err := os.ReadFile(filepath.Join(dir, files[0].Name()))
	if err != nil {
		t.Fatal(err)
	}
	for _, part := range []string{
		`"cniVersion": "1.0.0"`, `"type": "bridge"`, `"subnet": "10.244.3.0/24"`, `"dataDir": "/state"`,
		`"subnet": "fd00:10:244:3::/64"`, `"dst": "0.0.0.0/0"`, `"dst": "::/0"`,
	} {
		if !strings.Contains(string(got), part) {
			t.Errorf("%s is missing in:\n%s", part, got)
		}
	}
}

// prepare and sync are idempotent, and remove only Xebec's routes.
func TestKernel(t *testing.T) {
	namespacetest.Enter(t)
	if err := netlink.LinkAdd(&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "eth0"}}); err != nil {
		t.Fatal(err)
	}
	link, err := netlink.LinkByName("eth0")
	if err != nil {
		t.Fatal(err)
	}
	own, _ := netlink.ParseAddr("10.1.0.1/24")
	foreign := &netlink.Route{Dst: &net.IPNet{IP: net.IPv4(192, 0, 2, 0), Mask: net.CIDRMask(24, 32)}, Gw: net.IPv4(10, 1, 0, 9)}
	if err := errors.Join(netlink.AddrAdd(link, own), netlink.LinkSetUp(link), netlink.RouteAdd(foreign)); err != nil {
		t.Fatal(err)
	}

	c := Config{
		Address: netip.MustParseAddr("10.1.0.1"), PodRange: netip.MustParsePrefix("10.244.0.0/16"),
		ServiceRange: netip.MustParsePrefix("10.96.0.0/16"), Logger: slog.New(slog.DiscardHandler),
	}
	a := host{name: "a", isNode: true, pods: dualstack.Ranges{netip.MustParsePrefix("10.244.1.0/24")}, addresses: dualstack.Addresses{netip.MustParseAddr("10.1.0.2")}}
	b := host{name: "b", isNode: true, pods: dualstack.Ranges{netip.MustParsePrefix("10.244.2.0/24")}, addresses: dualstack.Addresses{netip.MustParseAddr("10.1.0.3")}}
	moved := a
	moved.addresses[0] = netip.MustParseAddr("10.1.0.7")
	r, err := newRouter(c, true)
	if err != nil {
		t.Fatal(err)
	}
	defer r.close()
	table := r.rules[0].watch
	for _, list := range [][]host{{a}, {a, b}, {moved}} {
		if err := Remove(c.ServiceRange); err != nil || table.Intact() {
			t.Fatalf("after Remove: error %v, table intact %v", err, table.Intact())
		}
		if left, err := netlink.RouteList(nil, netlink.FAMILY_V4); err != nil || len(left) != 2 {
			t.Fatalf("only the host's two routes must remain: %v, %v", left, err)
		}
		if err := errors.Join(r.prepare(), r.prepare(), r.sync([]host{a, b})); err != nil || !table.Intact() {
			t.Fatalf("after the repair: error %v, table intact %v", err, table.Intact())
		}
		if err := r.sync(list); err != nil {
			t.Fatal(err)
		}
	}
	got, err := netlink.RouteList(nil, netlink.FAMILY_V4)
	if err != nil {
		t.Fatal(err)
	}
	var text []string
	for _, r := range got {
		text = append(text, fmt.Sprintf("%s via %s", r.Dst, r.Gw))
	}
	slices.Sort(text)
	want := []string{"10.1.0.0/24 via <nil>", "10.244.1.0/24 via 10.1.0.7", "10.96.0.0/16 via <nil>", "192.0.2.0/24 via 10.1.0.9"}
	if !slices.Equal(text, want) {
		t.Errorf("got  %v\nwant %v", text, want)
	}
}

func TestMismatchedSettingsAreRejected(t *testing.T) {
	for _, test := range []struct {
		addresses, pods, services string
		mtu                       int
		want                      string
	}{
		{"10.1.0.1", "ipv4,ipv6", "ipv4,ipv6", 1340, "<nil>"},
		{"10.1.0.1", "ipv4,ipv6", "ipv4,ipv6", 1339, "use 1340 to"},
		{"fd00::1", "ipv6", "ipv6", 1359, "use 1360 to"},
		{"10.1.0.1", "ipv4,ipv6", "ipv6,ipv4", 0, "same order"},
		{"10.1.0.1", "ipv4,ipv6", "ipv4", 0, "same IP families"},
		{"10.1.0.1,fd00::1", "ipv6,ipv4", "ipv6,ipv4", 0, "put an IPv6 address first"},
		{"10.1.0.1,fd00::1", "ipv4", "ipv4", 0, "leave the second out"},
	} {
		a, _ := dualstack.ParseAddresses(test.addresses)
		pods, services := twins("10.244.0.0/16", families("", test.pods).pods), twins("10.96.0.0/16", families("", test.services).pods)
		err := Config{
			Address: a[0], PodRange: pods[0], ServiceRange: services[0], MTU: test.mtu,
			SecondaryAddress: a[1], SecondaryPodRange: pods[1], SecondaryServiceRange: services[1],
		}.Validate()
		if !strings.Contains(fmt.Sprint(err), test.want) {
			t.Errorf("%+v: got %v", test, err)
		}
	}
}
