package proxy

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/internal/testing/namespacetest"
	"github.com/xebec-io/xebec/internal/wait"
)

// The guest's tests set these, because it has IPVS and is slow.
var (
	mode     = flag.String("mode", string(NFTables), "proxy mode to test")
	patience = flag.Duration("patience", 300*time.Millisecond, "how long a client waits until it takes its packet as dropped")
)

// addresses has the lab's addresses in IPv4 and IPv6. Tests write $NAME for them.
var addresses = map[string][2]string{
	"NODE": {"192.0.2.1", "2001:db8::1"}, "OUTSIDE": {"192.0.2.100", "2001:db8::100"},
	"BRIDGE": {"10.244.0.1", "fd00:244::1"}, "A": {"10.244.0.2", "fd00:244::2"}, "B": {"10.244.0.3", "fd00:244::3"},
	"TUNNEL": {"10.244.1.1", "fd00:244:1::1"}, "FAR": {"10.244.1.2", "fd00:244:1::2"},
	"CLUSTER": {"10.96.0.7", "fd00:96::7"}, "VIP": {"198.51.100.7", "2001:db8:1::7"},
	"FAMILY": {"IPv4", "IPv6"}, "HOST": {"32", "128"}, "SUBNET": {"24", "64"},
}

// lab is the dual-stack node n1 with a running proxy. It has the pods a and b on a bridge. The pod far
// belongs to another node, and outside is a client on the node's link. All of them but the node
// answer on TCP and UDP port 8080 with their name and the client's address.
type lab struct {
	testing.TB
	family                   int // index into addresses
	api                      *fake.Clientset
	node, a, b, far, outside *namespacetest.Network
	stop                     func()
}

// inBothFamilies runs a test with the addresses of each family.
func inBothFamilies(t *testing.T, test func(*lab)) {
	t.Parallel()
	for family, name := range addresses["FAMILY"] {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newLab(t, family)
			l.start(Mode(*mode))
			test(l)
		})
	}
}

func newLab(t testing.TB, family int) *lab {
	namespacetest.NeedIPv6(t)
	l := &lab{TB: t, api: fake.NewSimpleClientset(), node: namespacetest.NewNetwork(t)}
	const quick = "echo 0 >/proc/sys/net/ipv6/conf/default/accept_dad; "
	l.node.Run(quick + `cd /proc/sys/net; ip link add pods up type bridge
		for f in ipv4/ip_forward ipv6/conf/all/forwarding bridge/bridge-nf-call-iptables bridge/bridge-nf-call-ip6tables; do echo 1 >$f; done`)
	attach := func(name, link, gateway string) *namespacetest.Network {
		n := namespacetest.NewNetwork(t)
		n.Run(quick)
		l.node.Run(fmt.Sprintf("ip link add to-%s up type veth peer eth0 netns %s", name, n.Path()))
		if link == "pods" {
			l.node.Run(fmt.Sprintf("ip link set to-%s master pods; ip link set to-%[1]s type bridge_slave hairpin on", name))
		}
		for l.family = range 2 {
			l.node.Run(l.expand("ip address replace " + gateway + "/$SUBNET dev " + link))
			n.Run(l.expand("ip link set eth0 up; ip address add $" + strings.ToUpper(name) + "/$SUBNET dev eth0; ip route add default via " + gateway))
		}
		l.serve(n, name, ":8080")
		return n
	}
	l.a, l.b = attach("a", "pods", "$BRIDGE"), attach("b", "pods", "$BRIDGE")
	l.far, l.outside = attach("far", "to-far", "$TUNNEL"), attach("outside", "to-outside", "$NODE")
	for l.family = range 2 {
		l.node.Run(l.expand("ip route add default via $OUTSIDE src $NODE"))
	}
	l.family = family
	l.put(&corev1.Node{}, "metadata: {name: n1}")
	return l
}

// start runs the proxy until the test ends or calls stop.
func (l *lab) start(mode Mode) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() {
		ended <- l.node.Do(func() error {
			return Run(ctx, Config{
				Client: l.api, AsNode: l.api, NodeName: "n1", Mode: mode, HealthAddress: ":10256", StatusAddress: ":10249",
				Logger:        slog.New(slog.NewTextHandler(l.Output(), nil)),
				ServiceRanges: [2]netip.Prefix{netip.MustParsePrefix("10.96.0.0/16"), netip.MustParsePrefix("fd00:96::/112")},
				PodRanges:     [2]netip.Prefix{netip.MustParsePrefix("10.244.0.0/16"), netip.MustParsePrefix("fd00:244::/32")},
				Addresses:     [2]netip.Addr{netip.MustParseAddr(addresses["NODE"][0]), netip.MustParseAddr(addresses["NODE"][1])},
			})
		})
	}()
	l.stop = sync.OnceFunc(func() {
		cancel()
		if err := <-ended; err != nil {
			l.Error(err)
		}
	})
	l.Cleanup(l.stop)
	if mode != None {
		l.awaitStatus("$NODE:10256/livez", http.StatusOK)
	}
}

func (l *lab) must(err error) {
	l.Helper()
	if err != nil {
		l.Fatal(err)
	}
}

func (l *lab) expand(text string) string {
	return os.Expand(text, func(name string) string { return addresses[name][l.family] })
}

// endpoint expands HOST:PORT.
func (l *lab) endpoint(text string) string {
	host, port, _ := strings.Cut(text, ":")
	return net.JoinHostPort(l.expand(host), port)
}

// put creates or replaces an object.
func (l *lab) put(object runtime.Object, text string) {
	l.Helper()
	l.must(yaml.UnmarshalStrict([]byte(l.expand(text)), object))
	resource, namespace := corev1.SchemeGroupVersion.WithResource("nodes"), object.(metav1.Object).GetNamespace()
	switch object.(type) {
	case *corev1.Service:
		resource.Resource = "services"
	case *corev1.Pod:
		resource.Resource = "pods"
	case *discoveryv1.EndpointSlice:
		resource = discoveryv1.SchemeGroupVersion.WithResource("endpointslices")
	}
	err := l.api.Tracker().Create(resource, object, namespace)
	if apierrors.IsAlreadyExists(err) {
		err = l.api.Tracker().Update(resource, object, namespace)
	}
	l.must(err)
}

// service puts the Service web, which has port 80 on $CLUSTER and $VIP, and the node port 30080.
func (l *lab) service(spec string) {
	l.Helper()
	l.put(&corev1.Service{}, `{metadata: {name: web, namespace: default}, status: {loadBalancer: {ingress: [{ip: "$VIP"}]}},
  spec: {clusterIP: "$CLUSTER", ports: [{name: t, port: 80, nodePort: 30080}, {name: u, port: 80, nodePort: 30080, protocol: UDP}], `+spec+`}}`)
}

// Endpoints for lab.endpoints, each without its closing brace.
const (
	podA   = `{addresses: ["$A"], nodeName: n1`
	podB   = `{addresses: ["$B"], nodeName: n1`
	podFar = `{addresses: ["$FAR"], nodeName: n2`
)

// endpoints sets those of the Service web.
func (l *lab) endpoints(list ...string) {
	l.Helper()
	text := ""
	for _, e := range list {
		text += e + "}, "
	}
	l.put(&discoveryv1.EndpointSlice{}, `{metadata: {name: web, namespace: default, labels: {kubernetes.io/service-name: web}}, addressType: $FAMILY,
  ports: [{name: t, port: 8080}, {name: u, port: 8080}], endpoints: [`+text+`]}`)
}

func (l *lab) serve(n *namespacetest.Network, name, address string) {
	var stream net.Listener
	var packets net.PacketConn
	l.must(n.Do(func() (err error) { stream, err = net.Listen("tcp", address); return err }))
	l.must(n.Do(func() (err error) { packets, err = net.ListenPacket("udp", address); return err }))
	l.Cleanup(func() { stream.Close(); packets.Close() })
	answer := func(client net.Addr) []byte {
		return fmt.Appendf(nil, "%s from %s", name, netip.MustParseAddrPort(client.String()).Addr().Unmap())
	}
	go func() {
		for conn, err := stream.Accept(); err == nil; conn, err = stream.Accept() {
			conn.Write(answer(conn.RemoteAddr()))
			conn.Close()
		}
	}()
	go func() {
		for {
			_, client, err := packets.ReadFrom(make([]byte, 1))
			if err != nil {
				return
			}
			packets.WriteTo(answer(client), client)
		}
	}()
}

func (l *lab) dial(from *namespacetest.Network, network, to string) (conn net.Conn, err error) {
	err = from.Do(func() error { conn, err = net.DialTimeout(network, l.endpoint(to), *patience); return err })
	return conn, err
}

// ask returns the answer of a server, "refused" or "dropped".
func ask(conn net.Conn, err error) string {
	buffer, n := make([]byte, 100), 0
	if err == nil {
		conn.SetDeadline(time.Now().Add(*patience))
		if _, udp := conn.(*net.UDPConn); udp {
			_, err = conn.Write([]byte{0})
		}
	}
	if err == nil {
		n, err = conn.Read(buffer)
	}
	switch {
	case err == nil:
		return string(buffer[:n])
	case errors.Is(err, syscall.ECONNREFUSED):
		return "refused"
	case os.IsTimeout(err):
		return "dropped"
	}
	return err.Error()
}

func (l *lab) fetch(from *namespacetest.Network, to string) string {
	conn, err := l.dial(from, "tcp", to)
	if err == nil {
		defer conn.Close()
	}
	return ask(conn, err)
}

// await waits until get returns want so many times in a row.
func (l *lab) await(what, want string, times int, get func() string) {
	l.Helper()
	l.must(wait.Until(l.Context(), 3*time.Minute, func(context.Context) error {
		for range times {
			if got := get(); got != l.expand(want) {
				return fmt.Errorf("%s: got %q, want %q", what, got, l.expand(want))
			}
		}
		return nil
	}))
}

// expect waits until all TCP connections get an answer.
func (l *lab) expect(from *namespacetest.Network, to, want string) {
	l.Helper()
	times := 20
	if want == "dropped" {
		times = 1
	}
	l.await(to, want, times, func() string { return l.fetch(from, to) })
}

// awaitStatus waits for the status of an HTTP request from outside.
func (l *lab) awaitStatus(url string, status int) {
	l.Helper()
	address, path, _ := strings.Cut(url, "/")
	dial := func(context.Context, string, string) (net.Conn, error) { return l.dial(l.outside, "tcp", address) }
	client := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}, Timeout: time.Minute}
	l.await(url, fmt.Sprint(status), 1, func() string {
		response, err := client.Get("http://node/" + path)
		if err != nil {
			return err.Error()
		}
		response.Body.Close()
		return fmt.Sprint(response.StatusCode)
	})
}

func (l *lab) awaitEvent(name, reason string) {
	l.Helper()
	l.await("events of "+name, reason, 1, func() string {
		list, err := l.api.CoreV1().Events("default").List(l.Context(), metav1.ListOptions{})
		l.must(err)
		for _, e := range list.Items {
			if e.InvolvedObject.Name == name && e.Reason == reason {
				return reason
			}
		}
		return fmt.Sprint(list.Items)
	})
}
