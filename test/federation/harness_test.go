// Package federation tests the federation from a user's side. Most tests run a hub and its members
// in one process on a fake clock: real API servers, stores, controllers and schedulers, with hollow
// nodes, and the hub's real authentication and RBAC for agents and users.
package federation

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/netip"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-logr/logr"
	"golang.org/x/sync/errgroup"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	utilruntime "k8s.io/apimachinery/pkg/util/runtime"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/rest"
	"k8s.io/klog/v2"

	"github.com/xebec-io/xebec/addons/federation"
	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/apiserver/storage/storagetest"
	"github.com/xebec-io/xebec/client"
	"github.com/xebec-io/xebec/controllers"
	"github.com/xebec-io/xebec/internal/kube/election"
	"github.com/xebec-io/xebec/internal/kube/token"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/scheduler"
)

func TestMain(m *testing.M) {
	// The second handler keeps a time in a global variable, and would sleep for years on a fake clock.
	utilruntime.ErrorHandlers = utilruntime.ErrorHandlers[:1]
	klog.SetLogger(logr.Discard())
	debug.SetGCPercent(300)
	m.Run()
}

// patience limits the wait for a condition.
const patience = 3 * time.Minute

// world is a hub with members. The namespace shop is federated.
type world struct {
	testing.TB
	hub     *cluster
	members []*cluster // without the hub
	log     *slog.Logger

	stopController func()
}

// simulate runs a test on a fake clock, with a hub and the named members.
func simulate(t *testing.T, members string, test func(*world)) {
	t.Parallel()
	bubbletest.Run(t, func(t *testing.T) { test(newWorld(t, strings.Fields(members)...)) })
}

func newWorld(t testing.TB, members ...string) *world {
	var log bytes.Buffer // the handler serializes its writes
	t.Cleanup(func() {
		if t.Failed() {
			fmt.Fprintf(t.Output(), "the end of the log:\n%s\n", log.Bytes()[max(0, log.Len()-4000):])
		}
	})
	w := &world{TB: t, log: slog.New(slog.NewTextHandler(&log, nil))}
	w.hub = w.newCluster("hub")
	w.initHub()
	for _, name := range members {
		w.join(w.newCluster(name))
	}
	return w
}

func (w *world) initHub() {
	w.Helper()
	w.startController()
	options := federation.InitOptions{JoinOptions: w.hub.joinOptions()}
	w.must(federation.Init(w.Context(), w.hub.access(), options, io.Discard))
	w.hub.startAgent()
	w.hub.apply(`{apiVersion: v1, kind: Namespace, metadata: {name: shop, labels: {federation.xebec.io/federated: "true"}}}`)
}

func (w *world) startController() {
	w.stopController = w.run(func(ctx context.Context) error { return federation.RunHub(ctx, w.hub.access(), w.log) })
}

func (w *world) token(name string, addresses ...string) string {
	w.Helper()
	word, err := federation.Token(w.Context(), w.hub.access(), federation.TokenOptions{Name: name, Addresses: addresses, TTL: time.Hour})
	w.must(err)
	return word
}

func (w *world) join(c *cluster) {
	w.Helper()
	w.must(federation.Join(w.Context(), c.access(), w.token(c.name), c.joinOptions(), io.Discard))
	w.members = append(w.members, c)
	c.startAgent()
	w.awaitStatus(`(?m)^` + c.name + ` +(Ready|NoReadyNode)`)
}

// run runs a part until stop is called or the test ends.
func (w *world) run(part func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- part(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-ended; err != nil {
			w.Errorf("a part ended with: %v", err)
		}
	})
	w.Cleanup(stop)
	return stop
}

func (w *world) must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

func (w *world) fails(err error, want string) {
	w.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		w.Errorf("got the error %v, want one with %q", err, want)
	}
}

func (w *world) eventually(what string, check func() error) {
	w.Helper()
	if err := wait.Until(w.Context(), patience, func(context.Context) error { return check() }); err != nil {
		w.Fatalf("%s: %v\n%s", what, err, w.status())
	}
}

func (w *world) status() string {
	var out strings.Builder
	if err := federation.Status(w.Context(), w.hub.access(), &out); err != nil {
		return err.Error()
	}
	return out.String()
}

func (w *world) awaitStatus(pattern string) {
	w.Helper()
	w.eventually("xebec federation status", func() error { return matches(w.status(), pattern) })
}

// cluster is a control plane that can be stopped, and started on the same or on an earlier store.
type cluster struct {
	*world
	user   // as an administrator
	name   string
	number byte
	issuer *token.Issuer
	ca     *pki.Authority
	store  *storagetest.Store
	server atomic.Pointer[apiserver.Server] // nil while it is stopped
	own    *link                            // of everything inside the cluster
	uplink *link                            // of its agent to the hub

	history            history
	stopAPI, stopAgent func()
}

// neededControllers leaves out those that would only make the tests slower.
var neededControllers = strings.Fields(`deployment replicaset daemonset statefulset job cronjob horizontalpodautoscaler
	persistentvolume-binder storageprotection namespace garbagecollector serviceaccount rootca servicecidr`)

var clusterNumbers atomic.Uint32

func (w *world) newCluster(name string) *cluster {
	w.Helper()
	c := &cluster{world: w, name: name, number: byte(clusterNumbers.Add(1) % 100), store: storagetest.New(w), own: newLink(), uplink: newLink()}
	_, key, err := pki.NewKey()
	w.must(err)
	c.issuer, err = token.NewIssuer("https://"+name, key)
	w.must(err)
	c.ca, err = pki.NewAuthority(name, time.Now())
	w.must(err)
	c.user = w.newUser(c.as("admin", authn.Masters))
	c.start()
	c.must(wait.Until(c.Context(), time.Minute, func(ctx context.Context) error {
		_, service := c.core.DiscoveryV1().EndpointSlices("default").Get(ctx, "kubernetes", metav1.GetOptions{})
		_, authority := c.core.CoreV1().ConfigMaps("kube-system").Get(ctx, "kube-root-ca.crt", metav1.GetOptions{})
		return errors.Join(service, authority)
	}))
	c.addNode("node-1", "4")
	w.run(c.kubelet)
	w.run(c.provisioner)
	return c
}

func (c *cluster) start() {
	c.Helper()
	var server *apiserver.Server
	services := netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 100 + c.number, 0, 0}), 16)
	server, err := apiserver.New(apiserver.Config{
		KV: c.store, Resources: registry.All(registry.Options{ServiceRange: services}), Tokens: c.issuer, Address: netip.MustParseAddrPort("192.0.2.1:6443"), ServiceRange: services,
		Authenticate: authn.Union(authn.InProcess, authn.ServiceAccount(c.issuer, func(ctx context.Context, b token.Binding) bool { return server.Alive(ctx, b) })),
	})
	c.must(err)
	stopServer := c.run(server.Run)
	c.server.Store(server)
	c.must(wait.Until(c.Context(), time.Minute, server.Ready))

	manager, seat := c.as("system:kube-controller-manager"), election.Timing{Lease: 10 * time.Minute, Renew: 5 * time.Minute, Retry: 2 * time.Second}
	stopRest := c.run(func(ctx context.Context) error {
		var both errgroup.Group
		both.Go(func() error {
			return controllers.Run(ctx, controllers.Config{
				Client: kubernetes.NewForConfigOrDie(manager), Metadata: metadata.NewForConfigOrDie(manager), Identity: "master", Election: seat,
				CA: c.ca.Cert, ServiceCIDR: services, Selection: neededControllers,
			})
		})
		both.Go(func() error {
			return scheduler.Run(ctx, scheduler.Config{Client: kubernetes.NewForConfigOrDie(c.as("system:kube-scheduler")), Identity: "master", Election: seat, Logger: slog.New(slog.DiscardHandler)})
		})
		return both.Wait()
	})
	c.stopAPI = func() {
		stopRest()
		c.server.Store(nil)
		stopServer()
	}
}

// restart stops the control plane for a while. If backup is not nil, it comes back with that data.
func (c *cluster) restart(downtime time.Duration, backup []byte) {
	c.Helper()
	c.stopAPI()
	time.Sleep(downtime)
	if backup != nil {
		c.must(c.store.Restore(bytes.NewReader(backup)))
	}
	c.start()
}

func (c *cluster) backup() []byte {
	c.Helper()
	var data bytes.Buffer
	snapshot, err := c.store.Snapshot()
	c.must(err)
	defer snapshot.Close()
	_, err = snapshot.WriteTo(&data)
	c.must(err)
	return data.Bytes()
}

// as returns the configuration of a client in the cluster.
func (c *cluster) as(name string, groups ...string) *rest.Config {
	user := &authn.User{Name: name, Groups: append(groups, authn.Authenticated)}
	return &rest.Config{Host: "http://" + c.name, QPS: -1, WarningHandler: rest.NoWarnings{}, Transport: c.own.to(func() *cluster { return c }, user)}
}

func (c *cluster) access() federation.Cluster {
	return federation.Cluster{API: c.config, HubTransport: c.uplink.to(func() *cluster { return c.hub }, nil)}
}

func (c *cluster) joinOptions() federation.JoinOptions {
	return federation.JoinOptions{NoPods: true, PodRanges: []netip.Prefix{netip.PrefixFrom(netip.AddrFrom4([4]byte{10, c.number, 0, 0}), 16)}}
}

func (c *cluster) startAgent() {
	c.stopAgent = c.run(func(ctx context.Context) error {
		return federation.RunAgent(ctx, c.access(), c.log.With("member", c.name))
	})
}

// link carries requests to an API server. It can be cut, and can lose responses.
type link struct {
	mu    sync.Mutex
	open  context.Context // ends when the link is cut
	close context.CancelFunc
	lose  func(*http.Request) bool
}

func newLink() *link {
	l := &link{}
	l.connect()
	return l
}

func (l *link) connect() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.open == nil || l.open.Err() != nil {
		l.open, l.close = context.WithCancel(context.Background())
	}
}

func (l *link) cut() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.close()
}

// loseResponses makes the requests that choose returns true for fail after they have taken effect.
func (l *link) loseResponses(choose func(*http.Request) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lose = choose
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// to returns a transport. If user is nil, requests need a token.
func (l *link) to(target func() *cluster, user *authn.User) http.RoundTripper {
	return roundTripper(func(r *http.Request) (*http.Response, error) {
		l.mu.Lock()
		open, lose := l.open, l.lose != nil && l.lose(r)
		l.mu.Unlock()
		server := target().server.Load()
		if open.Err() != nil || server == nil {
			return nil, fmt.Errorf("%s is unreachable", r.URL.Host)
		}
		ctx, cancel := context.WithCancel(r.Context())
		stop := context.AfterFunc(open, cancel)
		response, err := client.InProcess(server.Handler(), user).Transport.RoundTrip(r.WithContext(ctx))
		if err == nil {
			response.Body = closer{response.Body, func() { stop(); cancel() }}
		}
		if err == nil && lose {
			response.Body.Close()
			return nil, errors.New("the response was lost")
		}
		return response, err
	})
}

type closer struct {
	io.ReadCloser
	then func()
}

func (c closer) Close() error {
	defer c.then()
	return c.ReadCloser.Close()
}
