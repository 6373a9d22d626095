package enroll

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/etcd/membership"
	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

// cluster is a real API server with the protocol's routes, on a loopback port. It is master m1.
type cluster struct {
	*apitest.Server
	t       *testing.T
	dir     string
	masters []string
	tls     *tls.Config
	tokens  atomic.Int32 // requests that carried one
}

func newCluster(t *testing.T) *cluster {
	c := &cluster{t: t, dir: t.TempDir()}
	s := &Server{
		Master: certs.Master{
			Name: "m1", Address: netip.MustParseAddr("192.0.2.1"), SANs: []string{"192.0.2.100"},
			ServiceRange: netip.MustParsePrefix("10.96.0.0/16"), Lifetime: time.Hour,
		},
		CertDir: c.dir, APIPort: 6443, Logger: slog.New(slog.DiscardHandler),
		PodRanges: dualstack.Ranges{netip.MustParsePrefix("10.244.0.0/16")}, ServiceRanges: dualstack.Ranges{netip.MustParsePrefix("10.96.0.0/16")},
		Members: func() membership.List {
			return membership.List{Members: []membership.Member{{Attributes: membership.Attributes{Name: "down"}, PeerURLs: []string{"https://192.0.2.2:2380"}}}}
		},
		Client: func() (kubernetes.Interface, error) { return c.Interface, nil },
	}
	c.must(certs.CreateCAs(c.dir, time.Now().Add(-24*time.Hour)), s.Master.Ensure(c.dir, time.Now()))
	c.Server = apitest.Start(t, func(config *apiserver.Config) { config.Routes = s.Routes() }, func(config *apiserver.Config) {
		config.Authenticate = authn.Union(authn.InProcess, func(r *http.Request) (*authn.User, error) {
			c.must(c.Ready(r.Context())) // the cache has seen all writes
			if authn.Bearer(r) != "" {
				c.tokens.Add(1)
			}
			return authn.Union(Authenticator(c.SystemSecret), TokenAuthenticator(c.SystemSecret, c.dir), authn.Bootstrap(c.SystemSecret))(r)
		})
	})
	c.must(wait.Until(t.Context(), 2*time.Minute, func(ctx context.Context) error { // The server registers itself after its start.
		_, err := Masters(ctx, c.Interface)
		return err
	}))
	own, err := pki.ReadTLS(c.dir, certs.APIServer)
	pool, poolErr := pki.ReadPool(filepath.Join(c.dir, "ca.crt"))
	c.must(err, poolErr)
	server := httptest.NewUnstartedServer(c.Handler())
	server.TLS = &tls.Config{Certificates: []tls.Certificate{own}, ClientCAs: pool, ClientAuth: tls.VerifyClientCertIfGiven}
	server.StartTLS()
	t.Cleanup(server.Close)
	c.masters, c.tls = []string{server.Listener.Addr().String()}, verifying(pool)
	return c
}

func (c *cluster) must(errs ...error) {
	c.t.Helper()
	if err := errors.Join(errs...); err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) fails(err error, want string) {
	c.t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		c.t.Errorf("got %v, want an error with %q", err, want)
	}
}

func (c *cluster) dial(role Role) *Client {
	c.t.Helper()
	token, err := CreateToken(c.t.Context(), c, role, time.Hour)
	c.must(err)
	client, err := Dial(c.t.Context(), c.masters, token.Text)
	c.must(err)
	return client
}

func (c *cluster) pair(dir, name string) tls.Certificate {
	c.t.Helper()
	pair, err := pki.ReadTLS(dir, name)
	c.must(err)
	return pair
}

// listServices makes a request that kubelets and proxies are allowed.
func (c *cluster) listServices(pair tls.Certificate) error {
	client := &Client{tls: c.tls.Clone()}
	client.tls.Certificates = []tls.Certificate{pair}
	_, err := client.send(c.t.Context(), c.masters[0], "/api/v1/services", nil)
	return err
}

func (c *cluster) revoked(pairs ...tls.Certificate) {
	c.t.Helper()
	for _, pair := range pairs {
		if r, ok := errors.AsType[*rejection](c.listServices(pair)); !ok || r.code != http.StatusUnauthorized {
			c.t.Errorf("%s: got %v, want status 401", pair.Leaf.Subject, r)
		}
	}
}

func node(name, address string) certs.Node {
	return certs.Node{Name: name, Address: netip.MustParseAddr(address)}
}

func TestTokens(t *testing.T) {
	c, ctx := newCluster(t), t.Context()
	token, err := CreateToken(ctx, c, MasterRole, time.Hour)
	c.must(err)
	if got, want := JoinLine([]string{"a:1", "b:2"}, token), "xebec join a:1,b:2 --token "+token.Text+" --master"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	_, err = Dial(ctx, c.masters, token.Text[:30])
	c.fails(err, "malformed")

	other := newCluster(t)
	_, err = Dial(ctx, other.masters, token.Text)
	c.fails(err, "another cluster")
	client, err := Dial(ctx, slices.Concat(other.masters, c.masters), token.Text)
	c.must(err)
	info, err := client.Describe(ctx)
	c.must(err)
	if info.Role != MasterRole || info.Lifetime != time.Hour || !slices.Contains(info.Masters, "192.0.2.2:6443") || len(info.Hosts) != 2 {
		t.Errorf("got %+v", info)
	}

	if list, err := ListTokens(ctx, c); err != nil || len(list) != 1 || list[0].ID != token.ID || !list[0].Expires.Equal(token.Expires) {
		t.Errorf("listed %+v, %v", list, err)
	}
	c.must(RevokeToken(ctx, c, token.Text))
	c.fails(RevokeToken(ctx, c, token.ID), "no token")
	_, err = client.Describe(ctx) // falls back to the other cluster's master
	c.fails(err, "expired or revoked")
	if n := other.tokens.Load(); n > 0 {
		t.Errorf("the other cluster was sent the token %d times", n)
	}
}

func TestNodeToken(t *testing.T) {
	c, ctx, dir := newCluster(t), t.Context(), t.TempDir()
	client, n := c.dial(NodeRole), node("n1", "192.0.2.11")
	c.must(client.JoinNode(ctx, n, dir), os.Remove(filepath.Join(dir, "proxy.crt")), client.JoinNode(ctx, n, dir))
	c.must(c.listServices(c.pair(dir, certs.Kubelet)), c.listServices(c.pair(dir, certs.Proxy)))

	for taken, want := range map[certs.Node]string{
		n:                          "name n1 is taken",
		node("n2", "192.0.2.11"):   "address 192.0.2.11 is taken",
		node("m1", "192.0.2.1"):    "name m1 is taken",
		node("down", "192.0.2.12"): "name down is taken",
		node("n2", "192.0.2.2"):    "address 192.0.2.2 is taken",
		node("n2", "192.0.2.100"):  "API server's certificate",
		node("n2", "10.96.0.1"):    "range of pods",
	} {
		c.fails(client.JoinNode(ctx, taken, t.TempDir()), want)
	}
	c.fails(client.JoinMaster(ctx, "m3", netip.MustParseAddr("192.0.2.3"), t.TempDir()), "--master")
	c.fails(Renew(ctx, c.masters, node("n1", "192.0.2.1"), dir), "address 192.0.2.1 is taken")
	c.fails(Renew(ctx, c.masters, node("n2", "192.0.2.12"), dir), "does not know this key")
}

func TestMasterToken(t *testing.T) {
	c, ctx, dir := newCluster(t), t.Context(), t.TempDir()
	client, n := c.dial(MasterRole), node("m3", "192.0.2.3")
	c.must(client.JoinMaster(ctx, n.Name, n.Address, dir), certs.Master{Name: n.Name, Address: n.Address}.Ensure(dir, time.Now()))
	c.fails(c.dial(NodeRole).JoinNode(ctx, n, t.TempDir()), "is taken")
	c.must(client.JoinNode(ctx, n, t.TempDir()), client.JoinMaster(ctx, n.Name, n.Address, dir))
	c.fails(client.JoinNode(ctx, n, t.TempDir()), "is taken") // by the first node's keys
	c.fails(client.JoinMaster(ctx, "m1", netip.MustParseAddr("192.0.2.4"), dir), "name m1 is taken")
}

func TestLifeOfALocallyIssuedNode(t *testing.T) {
	c, ctx, dir, n := newCluster(t), t.Context(), t.TempDir(), node("n1", "192.0.2.11")
	expire := func() {
		old := n
		old.Lifetime = time.Minute
		c.must(old.Ensure(dir, c.dir, time.Now().Add(-time.Hour)))
	}
	expire()
	c.fails(Renew(ctx, c.masters, n, dir), "no valid certificate")

	ca, err := pki.ReadAuthority(c.dir, certs.ClusterCA)
	c.must(err)
	shared, err := ca.Issue(pki.Subject{User: identity.SharedProxy}, time.Now())
	c.must(err, shared.Write(dir, certs.Proxy), n.Ensure(dir, c.dir, time.Now()))
	sharedProxy := c.pair(dir, certs.Proxy)
	c.must(c.listServices(sharedProxy), Renew(ctx, c.masters, n, dir))
	if got := c.pair(dir, certs.Proxy).Leaf.Subject.CommonName; got != "system:kube-proxy:n1" {
		t.Errorf("after first contact the proxy is %s", got)
	}

	expire()
	c.must(Renew(ctx, c.masters, n, dir))
	kubelet, proxy := c.pair(dir, certs.Kubelet), c.pair(dir, certs.Proxy)
	c.must(c.listServices(kubelet), c.listServices(proxy))

	c.must(RemoveHost(ctx, c, n.Name), RemoveHost(ctx, c, n.Name))
	c.revoked(kubelet, proxy, sharedProxy)
	c.fails(Renew(ctx, c.masters, n, dir), "was removed")

	c.must(c.dial(NodeRole).JoinNode(ctx, n, dir))
	c.must(c.listServices(c.pair(dir, certs.Kubelet)), c.listServices(c.pair(dir, certs.Proxy)))
	c.revoked(kubelet, proxy, sharedProxy)
}

// A node gets another node's address only once that one reports a new one, and never a master's.
func TestNodesSwapAddresses(t *testing.T) {
	c := newCluster(t)
	ctx, client, dirs := t.Context(), c.dial(NodeRole), map[string]string{"a": t.TempDir(), "b": t.TempDir()}
	report := func(name, address string) {
		_ = c.CoreV1().Nodes().Delete(ctx, name, metav1.DeleteOptions{})
		_, err := c.CoreV1().Nodes().Create(ctx, &corev1.Node{
			ObjectMeta: metav1.ObjectMeta{Name: name}, Status: corev1.NodeStatus{Addresses: []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: address}}},
		}, metav1.CreateOptions{})
		c.must(err)
	}
	move := func(name, address string) error {
		report(name, address)
		return Renew(ctx, c.masters, node(name, address), dirs[name])
	}
	c.must(client.JoinNode(ctx, node("a", "192.0.2.11"), dirs["a"]), client.JoinNode(ctx, node("b", "192.0.2.12"), dirs["b"]))
	c.fails(move("a", "192.0.2.12"), `taken by host "b"`)
	report("b", "192.0.2.12")
	c.fails(move("a", "192.0.2.12"), `taken by host "b"`)
	c.fails(move("a", "192.0.2.1"), `taken by host "m1"`)
	c.fails(move("a", "192.0.2.2"), `taken by host "down"`)
	report("b", "192.0.2.11")
	c.must(move("a", "192.0.2.12"), move("b", "192.0.2.11"), c.pair(dirs["a"], certs.Kubelet).Leaf.VerifyHostname("192.0.2.12"))
}

func TestNodeBehindNATGetsOnlyItsGateway(t *testing.T) {
	c := newCluster(t)
	ctx, dir := t.Context(), t.TempDir()
	c.must(c.dial(NodeRole).JoinNode(ctx, node("a", "192.168.1.10"), dir))
	_, err := c.CoreV1().Nodes().Create(ctx, &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: "a"}, Spec: corev1.NodeSpec{PodCIDR: "10.244.3.0/24", PodCIDRs: []string{"10.244.3.0/24"}},
	}, metav1.CreateOptions{})
	c.must(err)
	c.fails(Renew(ctx, c.masters, node("a", "10.244.4.1"), dir), "in the range of pods")
	c.fails(Renew(ctx, c.masters, node("a", "10.244.3.2"), dir), "in the range of pods")
	c.must(Renew(ctx, c.masters, node("a", "10.244.3.1"), dir), c.dial(NodeRole).JoinNode(ctx, node("b", "192.168.1.10"), t.TempDir()))
}

func TestRemoveBeforeFirstContact(t *testing.T) {
	c, dir, n := newCluster(t), t.TempDir(), node("n1", "192.0.2.11")
	c.must(n.Ensure(dir, c.dir, time.Now()), RemoveHost(t.Context(), c, n.Name))
	c.revoked(c.pair(dir, certs.Kubelet), c.pair(dir, certs.Proxy))
	c.fails(Renew(t.Context(), c.masters, n, dir), "was removed")
}

func TestOneSourceCannotUseUpTheLimit(t *testing.T) {
	l, allowed := newLimiter(), 0
	for range 2 * totalBurst {
		if l.allow("192.0.2.1") {
			allowed++
		}
	}
	if allowed < sourceBurst || allowed >= totalBurst || !l.allow("192.0.2.2") {
		t.Errorf("%d requests of one source were allowed, or another source was refused", allowed)
	}
}
