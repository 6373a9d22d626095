package network

import (
	"context"
	"encoding/json"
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
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netns"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/kube/condition"
	"github.com/xebec-io/xebec/internal/kube/nodeview"
	"github.com/xebec-io/xebec/internal/testing/namespacetest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
)

// agentVariable makes the test binary run the network of one host. It holds an agent in JSON.
const agentVariable = "XEBEC_TEST_NETWORK_AGENT"

// agent is a process of its own, because all goroutines of Run must be in the host's namespace.
type agent struct {
	Name, APISocket, Dir string
	Addresses            dualstack.Addresses
	Pods, Services       dualstack.Ranges
	Mode                 Mode
	IsNode, BehindNAT    bool
}

func TestMain(m *testing.M) {
	if text := os.Getenv(agentVariable); text != "" {
		var a agent
		fmt.Fprintln(os.Stderr, errors.Join(json.Unmarshal([]byte(text), &a), a.run()))
		os.Exit(1)
	}
	os.Exit(m.Run())
}

func (a *agent) run() error {
	dial := func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", a.APISocket) }
	client := kubernetes.NewForConfigOrDie(&rest.Config{Host: "http://api", Dial: dial, Proxy: http.ProxyURL(nil), QPS: -1})
	c := Config{
		Client: client, Self: client, NodeName: a.Name, Mode: a.Mode, BehindNAT: a.BehindNAT, StateDir: a.Dir, Logger: slog.Default().With("host", a.Name),
		Address: a.Addresses[0], PodRange: a.Pods[0], ServiceRange: a.Services[0],
		SecondaryAddress: a.Addresses[1], SecondaryPodRange: a.Pods[1], SecondaryServiceRange: a.Services[1],
	}
	if !a.IsNode {
		return Route(context.Background(), c)
	}
	// A pod that is posted to this socket is admitted, as a kubelet does it.
	policies, failed := NewPolicies(c), make(chan error)
	socket := filepath.Join(a.Dir, "admit")
	os.Remove(socket)
	listener, err := net.Listen("unix", socket)
	if err != nil {
		return err
	}
	go func() { failed <- Run(context.Background(), c) }()
	go func() { failed <- policies.Run(context.Background()) }()
	go http.Serve(listener, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var pod corev1.Pod
		addresses, err := dualstack.ParseAddresses(r.URL.RawQuery)
		if err := errors.Join(err, json.NewDecoder(r.Body).Decode(&pod), policies.Admit(r.Context(), &pod, addresses.All())); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	}))
	return <-failed
}

// stack is the IP families of a lab's hosts and pods, the primary one first.
type stack struct{ hosts, pods []dualstack.Family }

func families(hosts, pods string) (s stack) {
	s.hosts, _ = dualstack.ParseFamilies(hosts)
	s.pods, _ = dualstack.ParseFamilies(pods)
	return s
}

// twins returns an IPv4 CIDR in the given families. The twin of 10.1.0.7/24 is fd00:10:1:0::7/64.
func twins(cidr string, families []dualstack.Family) (r dualstack.Ranges) {
	p := netip.MustParsePrefix(cidr)
	a := p.Addr().As4()
	both := dualstack.Ranges{p, netip.MustParsePrefix(fmt.Sprintf("fd00:%d:%d:%d::%d/%d", a[0], a[1], a[2], a[3], 16+2*p.Bits()))}
	for i, f := range families {
		r[i] = both.Of(f)
	}
	return r
}

// lab is an API server, and two subnets 10.N.0.0/24 with a router that drops foreign source addresses.
type lab struct {
	*testing.T
	stack
	api    *apitest.Server
	socket string
	router *space
	links  int
}

// newLab returns a lab in which IPv6 is disabled.
func newLab(t *testing.T) *lab { return newLabOf(t, families("ipv4", "ipv4")) }

func newLabOf(t *testing.T, s stack) *lab {
	namespacetest.Need(t)
	if slices.Contains(s.pods, dualstack.IPv6) {
		namespacetest.NeedIPv6(t)
	}
	t.Parallel()
	l := &lab{T: t, stack: s, api: apitest.Start(t)}
	l.socket = filepath.Join(l.shortDir(), "api")
	target, err := url.Parse(l.api.HTTP(t).Host)
	l.must(err)
	listener, err := net.Listen("unix", l.socket)
	l.must(err)
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.FlushInterval, proxy.ErrorLog = -1, slog.NewLogLogger(slog.DiscardHandler, 0)
	server := &http.Server{Handler: proxy}
	go server.Serve(listener)
	t.Cleanup(func() { server.Close() })

	l.router = l.newSpace()
	for _, n := range []string{"1", "2"} {
		l.router.sh("ip link add net" + n + " up type bridge")
		for _, p := range twins("10."+n+".0.254/24", s.hosts).Strings() {
			l.router.sh("ip address add " + p + " dev net" + n)
		}
	}
	l.router.sh("for f in /proc/sys/net/ipv*/conf/all/forwarding; do echo 1 >$f; done")
	return l
}

func (l *lab) must(err error) {
	l.Helper()
	if err != nil {
		l.Fatal(err)
	}
}

// shortDir is for sockets, whose paths are limited.
func (l *lab) shortDir() string {
	dir, err := os.MkdirTemp("", "net")
	l.must(err)
	l.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// space is a network namespace.
type space struct {
	*lab
	handle    netns.NsHandle
	address   netip.Addr // the one that fetch connects to
	addresses dualstack.Addresses
}

// in returns the namespace as a destination in one family.
func (s space) in(f dualstack.Family) *space {
	s.address = s.addresses.Of(f)
	return &s
}

func (l *lab) newSpace() *space {
	s := &space{lab: l}
	onOwnThread(func() {
		var err error
		if s.handle, err = netns.New(); err != nil {
			l.Error(err)
		}
	})
	l.Cleanup(func() { s.handle.Close() })
	s.sh("ip link set lo up; echo 1 >/proc/sys/net/ipv4/conf/all/rp_filter")
	if slices.Contains(l.pods, dualstack.IPv6) {
		s.sh("echo 0 >" + ipv6Conf + "default/accept_dad")
	} else {
		s.sh("test ! -d " + ipv6Conf + " || echo 1 >" + ipv6Conf + "all/disable_ipv6")
	}
	return s
}

// onOwnThread runs f on a thread that ends with it.
func onOwnThread(f func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread()
		f()
	}()
	<-done
}

func (s *space) do(f func() error) (err error) {
	onOwnThread(func() {
		if err = netns.Set(s.handle); err == nil {
			err = f()
		}
	})
	return err
}

func (s *space) path() string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), s.handle) }

func (s *space) try(script string) (string, error) {
	out, err := exec.Command("nsenter", "--net="+s.path(), "sh", "-ec", script).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", script, err, out)
	}
	return string(out), err
}

func (s *space) sh(script string) string {
	s.Helper()
	out, err := s.try(script)
	s.must(err)
	return out
}

// attach creates a namespace with the twins of an address on a bridge of s, and serves it on the
// ports 80 and 81. Each connection gets the client's address, and then 100 KB, which needs packets of
// full size.
func (s *space) attach(bridge, address, gateway string) *space {
	other := s.newSpace()
	families := s.hosts
	if bridge == podLink {
		families = s.pods
	}
	s.links++
	s.sh(fmt.Sprintf("ip link add veth%d master %s up type veth peer eth0 netns %s", s.links, bridge, other.path()))
	for i, p := range twins(address+"/24", families).All() {
		other.sh(fmt.Sprintf("ip link set eth0 up; ip address add %s dev eth0; ip route add default via %s", p, twins(gateway+"/24", families)[i].Addr()))
		other.addresses[i] = p.Addr()
	}
	other.address = other.addresses[0]
	for _, port := range []string{":80", ":81"} {
		var listener net.Listener
		s.must(other.do(func() (err error) { listener, err = net.Listen("tcp", port); return err }))
		s.Cleanup(func() { listener.Close() })
		go func() {
			for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
				go func() {
					defer conn.Close()
					fmt.Fprintf(conn, "%-100000s", conn.RemoteAddr().(*net.TCPAddr).IP)
				}()
			}
		}()
	}
	return other
}

// fetch returns the source address that the other side sees.
func (s *space) fetch(to *space, port uint16) (string, error) {
	var conn net.Conn
	err := s.do(func() (err error) {
		conn, err = net.DialTimeout("tcp", netip.AddrPortFrom(to.address, port).String(), 500*time.Millisecond)
		return err
	})
	if err != nil {
		return "", err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(10 * time.Second))
	text, err := io.ReadAll(conn)
	return strings.TrimSpace(string(text)), err
}

func (s *space) awaitReach(to *space, port uint16) (source string) {
	s.Helper()
	waittest.Retry(s, func(context.Context) (err error) { source, err = s.fetch(to, port); return err })
	return source
}

// machine is a host with an agent.
type machine struct {
	*space
	agent  agent
	prefix string // the first three numbers of its pod addresses
	stop   func()
}

// addMachine adds a node, or with number 0 a master that is no node.
func (l *lab) addMachine(name string, subnet, number int, mode Mode) *machine {
	network := fmt.Sprintf("10.%d.0.", subnet)
	return l.addMachineIn(l.router.attach(fmt.Sprint("net", subnet), fmt.Sprint(network, 100+number), network+"254"), name, number, mode, false)
}

func (l *lab) addMachineIn(s *space, name string, number int, mode Mode, behindNAT bool) *machine {
	m := &machine{space: s, prefix: fmt.Sprint("10.244.", number)}
	m.agent = agent{
		Name: name, APISocket: l.socket, Dir: l.shortDir(), Mode: mode, IsNode: number > 0, BehindNAT: behindNAT,
		Addresses: m.addresses, Pods: twins("10.244.0.0/16", l.pods), Services: twins("10.96.0.0/16", l.pods),
	}
	if behindNAT {
		for i, gateway := range twins(m.prefix+".1/24", l.pods).All() {
			m.addresses[i] = gateway.Addr()
		}
		m.address = m.addresses[0]
	}
	if number > 0 {
		n := node(name, m.addresses.String(), twins(m.prefix+".0/24", l.pods).Strings()...)
		n.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}
		_, err := l.api.CoreV1().Nodes().Create(l.Context(), n, metav1.CreateOptions{})
		l.must(err)
	}
	m.start()
	return m
}

func (m *machine) start() {
	text, err := json.Marshal(m.agent)
	m.must(err)
	cmd := exec.Command("nsenter", "--net="+m.path(), fmt.Sprintf("/proc/%d/exe", os.Getpid()))
	cmd.Env, cmd.Stderr = append(os.Environ(), agentVariable+"="+string(text)), m.Output()
	// The kernel sends that signal when the starting thread ends, so this one is kept until the end.
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	started, ended := make(chan error), make(chan struct{})
	go func() {
		defer close(ended)
		runtime.LockOSThread()
		err := cmd.Start()
		if started <- err; err == nil {
			cmd.Wait()
		}
	}()
	m.must(<-started)
	m.stop = func() { cmd.Process.Kill(); <-ended }
	m.Cleanup(m.stop)
}

func (m *machine) addPod(number int) *space {
	waittest.Retry(m, func(context.Context) error { _, err := m.try("ip link show " + podLink); return err })
	return m.attach(podLink, fmt.Sprint(m.prefix, ".", number), m.prefix+".1")
}

func (m *machine) awaitCondition(text string) {
	m.Helper()
	waittest.Retry(m, func(ctx context.Context) error {
		n, err := m.api.CoreV1().Nodes().Get(ctx, m.agent.Name, metav1.GetOptions{})
		if c := condition.OfNode(n, nodeview.NetworkDegraded); err == nil && !strings.Contains(c.Message, text) {
			return fmt.Errorf("the condition is %+v, want %q", c, text)
		}
		return err
	})
}

func (s *space) awaitOutput(script, want string) {
	s.Helper()
	waittest.Retry(s, func(context.Context) error {
		out, err := s.try(script)
		if err == nil && !strings.Contains(out, want) {
			err = fmt.Errorf("%s: no %q in:\n%s", script, want, out)
		}
		return err
	})
}
