package master

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/storage"
	"github.com/xebec-io/xebec/bootstrap/internal/announce"
	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/bootstrap/internal/enroll"
	"github.com/xebec-io/xebec/bootstrap/internal/recovery"
	"github.com/xebec-io/xebec/bootstrap/internal/upgrade/format"
	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/internal/testing/calltest"
	"github.com/xebec-io/xebec/internal/testing/porttest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
)

// cluster is the store members and API servers of two masters on loopback addresses. The second is
// a standby, so a slow machine causes no elections.
type cluster struct {
	*testing.T
	m1, m2 *testMaster
	// faults sees the masters' requests for keys, and their writes of Secrets and recovery kits.
	faults calltest.Injector
}

type testMaster struct {
	*master
	client   *kubernetes.Clientset
	stop     func()
	override atomic.Pointer[http.HandlerFunc] // serves the API port, if set
}

func newCluster(t *testing.T) *cluster {
	t.Parallel()
	c, cas := &cluster{T: t}, t.TempDir()
	c.must(certs.CreateCAs(cas, time.Now()))
	port := func() uint16 { return netip.MustParseAddrPort(porttest.Reserve(t)).Port() }
	config := Config{
		Name: "m1", Address: netip.MustParseAddr("127.0.0.1"), APIPort: port(), PeerPort: port(), ClientPort: port(),
		ServiceRange: netip.MustParsePrefix("10.96.0.0/16"), Issuer: "https://kubernetes.default.svc", Logger: slog.New(slog.DiscardHandler),
	}
	founder := config
	founder.InitialCluster = "m1=" + config.url(config.PeerPort)
	c.m1 = c.start(founder, cas)
	config.Name, config.Address, config.Join = "m2", config.Address.Next(), []string{c.m1.url(config.PeerPort)}
	c.m2 = c.start(config, cas)
	return c
}

func (c *cluster) start(config Config, cas string) *testMaster {
	config.Bind, config.CertDir, config.DataDir = config.Address, c.TempDir(), filepath.Join(c.TempDir(), "server")
	config.AdminKubeconfigs = []string{access.AdminConfig(config.CertDir)}
	m := &testMaster{master: &master{Config: config, metrics: prometheus.NewRegistry()}}
	m.set, m.announcer = component.NewSet(m.Logger, m.metrics), announce.New(announce.Config{Logger: m.Logger})
	c.must(certs.CopyCAs(cas, m.CertDir), m.certificateSpec().Ensure(m.CertDir, time.Now()), m.openCertificates(c.Context()))
	var err error
	m.store, err = m.openStore(c.Context())
	c.must(err)
	store := faultyStore{m.store.Member, &c.faults}
	m.format, m.kitWriter.kv = format.Gate{Store: store, Build: release.Running()}, store
	c.must(m.openAPI(store))
	m.client, err = m.api.own()
	c.must(err)

	server := &http.Server{TLSConfig: m.api.tls, ErrorLog: slog.NewLogLogger(slog.DiscardHandler, slog.LevelDebug)}
	server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		handler := m.api.Handler()
		if override := m.override.Load(); override != nil {
			handler = override
		} else if r.URL.Path == keysPath {
			handler = c.faults.Handler(handler)
		}
		handler.ServeHTTP(w, r)
	})
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error)
	go m.api.serve(server)
	go func() {
		ended <- m.set.Run(ctx, append(m.store.Components(),
			component.Component{Name: "apiserver", Critical: true, Run: m.api.Server.Run},
			component.Component{Name: enroll.AdminComponent, Advisory: true, Run: m.replaceRevokedAdmin},
		))
	}()
	m.stop = sync.OnceFunc(func() {
		cancel()
		c.must(server.Close(), <-ended, m.store.Close())
	})
	c.Cleanup(m.stop)
	waittest.Retry(c, func(ctx context.Context) error {
		if m.masterAddress(m.Name) == "" || c.m1 != nil && c.m1.masterAddress(m.Name) == "" {
			return errors.New("the member has not published its name")
		}
		return m.api.Ready(ctx)
	})
	return m
}

// whileServing runs f while the handler responds on the master's API port.
func (m *testMaster) whileServing(handler http.HandlerFunc, f func()) {
	m.override.Store(&handler)
	defer m.override.Store(nil)
	f()
}

func (c *cluster) must(errs ...error) {
	c.Helper()
	if err := errors.Join(errs...); err != nil {
		c.Fatal(err)
	}
}

func (c *cluster) fails(err error, want string) {
	c.Helper()
	if !strings.Contains(fmt.Sprint(err), want) {
		c.Fatalf("got the error %v, want %q", err, want)
	}
}

type faultyStore struct {
	storage.KV
	faults *calltest.Injector
}

func (s faultyStore) Txn(ctx context.Context, r *kv.TxnRequest) (response *kv.TxnResponse, err error) {
	var key []byte
	if len(r.If) > 0 {
		key = r.If[0].Span.Key
	} else if len(r.Then) > 0 && r.Then[0].Put != nil {
		key = r.Then[0].Put.Key
	}
	if !bytes.HasPrefix(key, []byte("/registry/secrets/")) && !bytes.HasPrefix(key, []byte(recovery.Prefix)) {
		return s.KV.Txn(ctx, r)
	}
	err = s.faults.Do("write "+string(key), func() (err error) { response, err = s.KV.Txn(ctx, r); return err })
	if err != nil {
		return nil, err
	}
	return response, nil
}
