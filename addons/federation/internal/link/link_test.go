package link

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"net/netip"
	"net/url"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/addons/federation/internal/mcs/record"
	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/testing/namespacetest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
)

// dirVariable makes the test binary run the links of a node, because all goroutines of Run must be in
// its namespace. It names the directory with the API's socket.
const dirVariable = "XEBEC_TEST_LINK_DIR"

func TestMain(m *testing.M) {
	dir := os.Getenv(dirVariable)
	if dir == "" {
		os.Exit(m.Run())
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	dial := func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("unix", filepath.Join(dir, "api"))
	}
	client := kubernetes.NewForConfigOrDie(&rest.Config{Host: "http://api", Dial: dial, Proxy: http.ProxyURL(nil)})
	if err := Run(ctx, Config{Client: client, Node: "node-1", KeyFile: filepath.Join(dir, "key"), Logger: slog.Default()}); err != nil {
		panic(err)
	}
}

// site is a cluster with one node, whose pod has 10.N.0.5 and fd00:N::5.
type site struct {
	*apitest.Server
	t         *testing.T
	n         int
	node, pod *namespacetest.Network
	stop      func()
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) pods() dualstack.Ranges {
	r, _ := dualstack.ParseRanges(fmt.Sprintf("10.%d.0.0/24,fd00:%[1]d::/64", s.n))
	return r
}

// newSite attaches a node with the address SUBNET.2 to a router. It masquerades as the pod network does.
func newSite(t *testing.T, n int, router *namespacetest.Network, subnet string) *site {
	s := &site{Server: apitest.Start(t), t: t, n: n, node: namespacetest.NewNetwork(t), pod: namespacetest.NewNetwork(t)}
	expand := strings.NewReplacer("@", fmt.Sprint(n), "SUBNET", subnet, "NODE", s.node.Path(), "POD", s.pod.Path()).Replace
	router.Run(expand("ip link add site@ type veth peer name eth0 netns NODE; ip addr add SUBNET.1/24 dev site@; ip link set site@ up"))
	s.node.Run(expand(`ip addr add SUBNET.2/24 dev eth0; ip link set eth0 up; ip link set lo up; ip route add default via SUBNET.1
		echo 1 > /proc/sys/net/ipv4/ip_forward; echo 1 > /proc/sys/net/ipv6/conf/all/forwarding; echo 0 > /proc/sys/net/ipv6/conf/default/accept_dad
		ip link add pods type veth peer name eth0 netns POD; ip link set pods up
		ip addr add 10.@.0.1/24 dev pods; ip addr add fd00:@::1/64 dev pods nodad
		nft 'add table inet pods; add chain inet pods out { type nat hook postrouting priority srcnat; }; add rule inet pods out iifname pods masquerade'`))
	s.pod.Run(expand(`ip link set eth0 up; ip addr add 10.@.0.5/24 dev eth0; ip addr add fd00:@::5/64 dev eth0 nodad
		ip route add default via 10.@.0.1; ip route add default via fd00:@::1`))
	for path, object := range map[string]string{
		"/api/v1/namespaces": "metadata: {name: " + record.Namespace + "}",
		"/api/v1/nodes":      expand(`{metadata: {name: node-1}, spec: {podCIDRs: [10.@.0.0/24, "fd00:@::/64"]}}`),
	} {
		s.must(s.Discovery().RESTClient().Post().AbsPath(path).SetHeader("Content-Type", "application/yaml").Body([]byte(object)).Do(t.Context()).Error())
	}

	dir, err := os.MkdirTemp("", "link") // Sockets have short names.
	s.must(err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	target, err := url.Parse(s.HTTP(t).Host)
	s.must(err)
	listener, err := net.Listen("unix", filepath.Join(dir, "api"))
	s.must(err)
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.FlushInterval, proxy.ErrorLog = -1, slog.NewLogLogger(slog.DiscardHandler, 0)
	server := &http.Server{Handler: proxy}
	go server.Serve(listener)
	t.Cleanup(func() { server.Close() })

	process := exec.Command(os.Args[0])
	process.Env, process.Stderr = append(os.Environ(), dirVariable+"="+dir), t.Output()
	s.must(s.node.Do(process.Start))
	s.stop = sync.OnceFunc(func() { s.must(errors.Join(process.Process.Signal(syscall.SIGTERM), process.Wait())) })
	t.Cleanup(s.stop)
	return s
}

func (s *site) awaitReport(ok func(record.Report) bool) (r record.Report) {
	s.t.Helper()
	waittest.Retry(s.t, func(ctx context.Context) error {
		lease, err := s.CoordinationV1().Leases(record.Namespace).Get(ctx, "node-1", metav1.GetOptions{})
		if err != nil {
			return err
		}
		if r = record.ReportIn(lease); !ok(r) {
			return fmt.Errorf("the report of site %d is %s", s.n, r)
		}
		return nil
	})
	return r
}

// learn does what the agents and the hub do.
func (s *site) learn(other *site, endpoint string) {
	key := other.awaitReport(func(r record.Report) bool { return r.Key != "" }).Key
	ranges, _ := dualstack.ParseRanges(fmt.Sprintf("10.%d.0.0/16,fd00:%[1]d::/48", other.n))
	r := record.Record{Cluster: &record.Cluster{
		Ranges: ranges.All(), Nodes: []record.Node{{Key: key, Endpoint: netip.MustParseAddrPort(endpoint), Pods: other.pods()}},
	}}
	_, err := s.CoreV1().ConfigMaps(record.Namespace).Create(s.t.Context(), r.Encode(record.Namespace, record.ID{Cluster: "other"}), metav1.CreateOptions{})
	s.must(err)
}

// listen serves port 80 with the client's address and enough padding for several full packets.
func (s *site) listen(in *namespacetest.Network) {
	var listener net.Listener
	s.must(in.Do(func() (err error) { listener, err = net.Listen("tcp", ":80"); return err }))
	s.t.Cleanup(func() { listener.Close() })
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			fmt.Fprintf(conn, "%-20000s", conn.RemoteAddr().(*net.TCPAddr).IP)
			conn.Close()
		}
	}()
}

// source returns the address from which a connection arrives.
func source(from *namespacetest.Network, local, to string, timeout time.Duration) (seen string, err error) {
	err = from.Do(func() error {
		dialer := net.Dialer{Timeout: timeout, LocalAddr: &net.TCPAddr{IP: net.ParseIP(local)}}
		conn, err := dialer.Dial("tcp", net.JoinHostPort(to, "80"))
		if err != nil {
			return err
		}
		defer conn.Close()
		conn.SetDeadline(time.Now().Add(timeout))
		text, err := io.ReadAll(conn)
		seen = strings.TrimSpace(string(text))
		return err
	})
	return seen, err
}

func TestLinkThroughNAT(t *testing.T) {
	namespacetest.Need(t)
	namespacetest.NeedIPv6(t)
	router := namespacetest.NewNetwork(t)
	public, hidden := newSite(t, 1, router, "192.0.2"), newSite(t, 2, router, "192.168.7")
	router.Run(`echo 1 > /proc/sys/net/ipv4/ip_forward; nft '
		add table ip nat; add chain ip nat out { type nat hook postrouting priority srcnat; }; add rule ip nat out oifname site1 masquerade random
		add chain ip nat in { type filter hook forward priority 0; }; add rule ip nat in oifname site2 ct state new drop'`)
	public.learn(hidden, "192.168.7.2:51821")
	hidden.learn(public, "192.0.2.2:51821")
	for _, s := range []*site{public, hidden} {
		s.listen(s.pod)
		s.listen(s.node)
		s.awaitReport(func(r record.Report) bool { return len(r.Reachable) == 2 && len(r.Problems) == 0 })
	}
	arrives := func(from *namespacetest.Network, to, want string) {
		t.Helper()
		waittest.Retry(public.t, func(context.Context) error {
			if got, err := source(from, "", to, 5*time.Second); err != nil || got != want {
				return fmt.Errorf("a connection to %s arrives from %q, want %s: %v", to, got, want, err)
			}
			return nil
		})
	}
	arrives(public.pod, "10.2.0.5", "10.1.0.5")
	arrives(public.pod, "fd00:2::5", "fd00:1::5")
	arrives(hidden.pod, "10.1.0.5", "10.2.0.5")
	arrives(hidden.node, "10.1.0.5", "10.2.0.1")

	if _, err := source(hidden.pod, "", "10.1.0.1", 300*time.Millisecond); err == nil {
		t.Error("a pod of another cluster reaches the node's own ports")
	}
	hidden.node.Run("ip addr add 10.3.0.5/32 dev lo; nft insert rule inet xebec-link postrouting snat ip to 10.3.0.5")
	if _, err := source(hidden.node, "10.3.0.5", "10.1.0.5", 300*time.Millisecond); err == nil {
		t.Error("a node sends from an address outside of its pod CIDR")
	}

	t.Log("What another program removes is restored.")
	hidden.node.Run("nft delete table inet xebec-link; ip route flush proto 89")
	arrives(hidden.pod, "10.1.0.5", "10.2.0.5")

	t.Log("Without its DaemonSet, a pod that ends leaves nothing.")
	hidden.stop()
	if left := hidden.node.Run("ip link; ip route show proto 89; ip -6 route show proto 89; nft list tables"); strings.Contains(left, "xebec-link") || strings.Contains(left, "unreachable") {
		t.Errorf("left:\n%s", left)
	}
}
