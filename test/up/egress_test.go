package up

import (
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/miekg/dns"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/oci/ociimage"
	"github.com/xebec-io/xebec/internal/testing/buildtest"
	"github.com/xebec-io/xebec/internal/testing/namespacetest"
	"github.com/xebec-io/xebec/internal/testing/registrytest"
	"github.com/xebec-io/xebec/test/internal/uptest"
	"github.com/xebec-io/xebec/test/program"
)

// The test's "internet" is a network namespace with one server, and the laptop is another.
const serverAddress, laptopAddress = "192.0.2.2", "192.0.2.1"

// On a laptop, images are pulled and pods reach servers by name. The laptop's resolv.conf is a link
// into /run, and its proxy listens on loopback.
func TestEgress(t *testing.T) {
	namespacetest.Need(t)
	dir, err := os.MkdirTemp("", "xebec") // short, for the sockets below it
	c := &cluster{&uptest.Cluster{
		TB: t, Xebec: program.Xebec(t), Name: fmt.Sprint("xe", os.Getpid()), Dir: filepath.Join(dir, "c"), Kubeconfig: filepath.Join(dir, "kubeconfig"),
	}}
	c.must(err)
	defer os.RemoveAll(dir)
	fetch := buildtest.Program(t, ".", "fetch", "./testdata/fetch")
	registry := registrytest.New(t, ociimage.Image{Names: []string{"example.com/fetch:v1"}, Program: fetch, Path: "/fetch"})

	namespacetest.Enter(t)
	internet, err := netns.Get()
	c.must(err)
	defer internet.Close()
	namespacetest.Enter(t)
	laptop, err := netns.Get()
	c.must(err)
	defer laptop.Close()
	c.shell(fmt.Sprintf("ip link add wan up type veth peer name eth0 netns /proc/%d/fd/%d; ip link set lo up; ip addr add %s/24 dev wan; ip route add default via %s",
		os.Getpid(), int(internet), laptopAddress, serverAddress))

	c.must(netns.Set(internet))
	c.shell("ip link set eth0 up; ip addr add " + serverAddress + "/24 dev eth0")
	c.serveDNS(serverAddress, "direct.example.com.", "www.example.com.")
	c.serve(":80", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprintln(w, "hello,", r.RemoteAddr) })).Start()
	direct := c.serve(":443", registry)
	direct.StartTLS()

	c.must(netns.Set(laptop))
	c.serveDNS("127.0.0.53", "direct.example.com.", "stub.example.com.")
	proxied := &tunnel{accepted: make(chan net.Conn), closed: make(chan struct{})}
	behindProxy := &httptest.Server{Listener: proxied, Config: &http.Server{Handler: registry}}
	behindProxy.StartTLS()
	defer behindProxy.Close()
	c.serve("127.0.0.1:3128", proxied).Start()

	ca := filepath.Join(dir, "ca.crt")
	c.must(os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: direct.Certificate().Raw}), 0o644))
	t.Setenv("HTTPS_PROXY", "http://127.0.0.1:3128")
	t.Setenv("NO_PROXY", "direct.example.com,10.213.0.1")
	c.must(unix.Unshare(unix.CLONE_NEWNS))
	c.must(unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
	c.shell(`mount -t tmpfs tmpfs /run; mkdir /run/upper /run/work
		mount -t overlay -o lowerdir=/etc,upperdir=/run/upper,workdir=/run/work overlay /etc
		echo nameserver ` + serverAddress + ` >/run/resolv.conf; ln -sf ../run/resolv.conf /etc/resolv.conf
		mount --make-rshared /`)

	const snapshot = "ip -br link | cut -d' ' -f1; ip route; grep -r . /proc/sys/net/ipv4/conf /proc/sys/net/ipv4/ip_forward; ! command -v nft || nft list ruleset"
	mounts := namespacetest.ListMounts(t) + "; cat /etc/resolv.conf"
	before, mountsBefore := c.shell(snapshot), c.shell(mounts)
	defer func() {
		if t.Failed() {
			c.ShowLogs()
		}
		c.Run("down", "--dir", c.Dir)
		if after := c.shell(snapshot); after != before {
			t.Errorf("the laptop after down:\n%s\nbefore up:\n%s", after, before)
		}
		if _, err := os.Stat(c.Dir); !os.IsNotExist(err) {
			t.Errorf("files are left: %v", err)
		}
	}()
	t.Log(c.Run("up", "--name", c.Name, "--dir", c.Dir, "--kubeconfig", c.Kubeconfig, "--masters=1", "--nodes=1", "--example=false",
		"--registry-ca=direct.example.com="+ca, "--registry-ca=proxied.example.com="+ca))
	c.Run("up", "--dir", c.Dir) // finds all other settings in the directory
	if out, err := exec.Command(c.Xebec, "up", "--dir", c.Dir, "--insecure-registry=a.test").CombinedOutput(); err == nil || !strings.Contains(string(out), "other registry settings") {
		t.Errorf("new settings for a running node: %v\n%s", err, out)
	}

	c.Kubectl("apply", "-f", "testdata/fetch.yaml")
	c.Kubectl("rollout", "status", "deployment/fetch", "--timeout", uptest.Limit.String())
	c.logs("deployment/fetch", "hello, "+laptopAddress+":")
	if got := c.shell(mounts); got != mountsBefore {
		t.Errorf("the laptop's mounts after up:\n%s\nbefore:\n%s", got, mountsBefore)
	}

	// The laptop replaces its resolv.conf with one that names only a stub resolver.
	c.shell("echo nameserver 127.0.0.53 >/etc/resolv.conf.new; mv /etc/resolv.conf.new /etc/resolv.conf")
	c.Eventually("the node has its own resolv.conf", func() error {
		return exec.Command("sh", "-c", `grep -q 10.213.0.1 /proc/$(cut -d' ' -f1 "$0"/node-1/pid)/root/etc/resolv.conf`, c.Dir).Run()
	})
	c.Kubectl("run", "stub", "--image=direct.example.com/fetch:v1", "--image-pull-policy=Always", "http://stub.example.com/")
	c.logs("stub", "hello, "+laptopAddress+":")
}

func (c *cluster) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

// shell runs a script in the namespaces of the test's goroutine.
func (c *cluster) shell(script string) string {
	c.Helper()
	out, err := exec.Command("sh", "-ec", script).CombinedOutput()
	if err != nil {
		c.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

func (c *cluster) logs(of, want string) {
	c.Helper()
	c.Eventually("the log of "+of, func() error {
		out, _ := exec.Command(c.Xebec, "kubectl", "--kubeconfig", c.Kubeconfig, "logs", of).CombinedOutput()
		if !strings.Contains(string(out), want) {
			return fmt.Errorf("want %q, got %s", want, out)
		}
		return nil
	})
}

// serve returns a server that is not started yet. Its certificate is valid for *.example.com.
func (c *cluster) serve(address string, handler http.Handler) *httptest.Server {
	l, err := net.Listen("tcp4", address)
	c.must(err)
	s := &httptest.Server{Listener: l, Config: &http.Server{Handler: handler}}
	c.Cleanup(s.Close)
	return s
}

// serveDNS resolves the names to serverAddress, and no others.
func (c *cluster) serveDNS(address string, names ...string) {
	conn, err := net.ListenPacket("udp4", address+":53")
	c.must(err)
	c.Cleanup(func() { conn.Close() })
	go dns.ActivateAndServe(nil, conn, dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
		response, q := new(dns.Msg).SetRcode(query, dns.RcodeNameError), query.Question[0]
		response.RecursionAvailable = true
		if slices.Contains(names, q.Name) {
			response.Rcode = dns.RcodeSuccess
			if q.Qtype == dns.TypeA {
				response.Answer = []dns.RR{&dns.A{Hdr: dns.RR_Header{Name: q.Name, Rrtype: dns.TypeA, Class: dns.ClassINET}, A: net.ParseIP(serverAddress)}}
			}
		}
		_ = w.WriteMsg(response) // the client retries
	}))
}

// tunnel is an HTTP proxy, and the listener at which all its CONNECT requests come out.
type tunnel struct {
	accepted chan net.Conn
	closed   chan struct{}
	once     sync.Once
}

func (p *tunnel) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodConnect || r.Host != "proxied.example.com:443" {
		http.Error(w, "no such host", http.StatusBadGateway)
		return
	}
	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	_, _ = io.WriteString(conn, "HTTP/1.1 200 OK\r\n\r\n") // a broken connection fails the handshake
	select {
	case p.accepted <- conn:
	case <-p.closed:
		conn.Close()
	}
}

func (p *tunnel) Accept() (net.Conn, error) {
	select {
	case conn := <-p.accepted:
		return conn, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *tunnel) Close() error   { p.once.Do(func() { close(p.closed) }); return nil }
func (p *tunnel) Addr() net.Addr { return &net.TCPAddr{} }
