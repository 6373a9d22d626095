// Package etcdtest runs store clusters in a test. The members are real, with in-memory disks, and
// connect over loopback.
package etcdtest

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/rpc"
	"github.com/xebec-io/xebec/internal/testing/porttest"
)

// Member is a running member with a port for clients.
type Member struct {
	*etcd.Member
	Config  etcd.Config // as it was started, but for the listeners
	Address string      // for clients
	peers   string      // address for members

	cancel context.CancelFunc
	ended  chan error
}

// grpcGo lets members serve clients with grpc-go's server.
var grpcGo bool

// RunOnBoth is a TestMain that runs the tests twice: with Xebec's gRPC server and with grpc-go's.
// Fuzzers run once.
func RunOnBoth(m *testing.M) int {
	code := m.Run()
	if flag.Lookup("test.fuzz").Value.String() != "" {
		return code
	}
	grpcGo = true
	fmt.Println("again, with grpc-go's server:")
	return max(code, m.Run())
}

// patience is the timeout for short operations, with room for an overloaded machine.
const patience = 2 * time.Minute

// Start runs a new cluster of n members until the test ends, and returns when all of them serve
// reads. configure, if not nil, changes each member's configuration.
func Start(t testing.TB, n int, configure func(*etcd.Config)) []*Member {
	t.Helper()
	listeners := make([]net.Listener, n)
	var cluster []string
	for i := range listeners {
		listeners[i] = porttest.Listen(t)
		cluster = append(cluster, fmt.Sprintf("m%d=http://%s", i, listeners[i].Addr()))
	}
	members := make([]*Member, n)
	for i := range members {
		cfg := etcd.Config{
			Name: fmt.Sprintf("m%d", i), DataDir: "data", FS: vfs.NewMem(),
			InitialCluster: strings.Join(cluster, ","),
			PeerURLs:       []string{"http://" + listeners[i].Addr().String()},
		}
		if configure != nil {
			configure(&cfg)
		}
		members[i] = Run(t, cfg, listeners[i])
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for _, m := range members {
		for err := m.Sync(ctx); err != nil; err = m.Sync(ctx) {
			if busy := errors.Is(err, kv.ErrTimeout) || errors.Is(err, kv.ErrNoLeader); !busy || ctx.Err() != nil {
				t.Fatalf("member %s does not begin: %v", m.Config.Name, err)
			}
		}
	}
	return members
}

// Run runs one member until Stop or the end of the test. A member that will be restarted needs a
// port reserved with package porttest.
func Run(t testing.TB, cfg etcd.Config, peers net.Listener) *Member {
	t.Helper()
	clients := porttest.Listen(t)
	m := &Member{Address: clients.Addr().String(), peers: peers.Addr().String(), ended: make(chan error, 1)}
	cfg.ClientURLs = []string{"http://" + m.Address}
	m.Config = cfg
	cfg.PeerListeners = []net.Listener{peers}
	var err error
	if m.Member, err = etcd.Open(t.Context(), cfg); err != nil {
		t.Fatal(err)
	}
	server, err := rpc.New(rpc.Config{Member: m.Member, Ports: []rpc.Port{{Listener: clients}}, GRPCGo: grpcGo})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	m.cancel = cancel
	go func() {
		served := make(chan error, 1)
		go func() { served <- server.Run(ctx) }()
		err := m.Member.Run(ctx)
		cancel()
		m.ended <- errors.Join(err, <-served, m.Close())
	}()
	t.Cleanup(func() {
		if err := m.Stop(); err != nil {
			t.Errorf("member %s: %v", cfg.Name, err)
		}
	})
	return m
}

// Stop stops the member gracefully. If the member had already failed, it returns that error. It may
// be called repeatedly.
func (m *Member) Stop() error {
	m.cancel()
	err := <-m.ended
	m.ended <- nil
	return err
}

// Wait blocks until the member stops on its own.
func (m *Member) Wait() error {
	err := <-m.ended
	m.ended <- nil
	return err
}

// Restart runs the member again after Stop, with the same disk and the same address for the others.
func (m *Member) Restart(t testing.TB) *Member {
	t.Helper()
	return Run(t, m.Config, porttest.ListenAt(t, m.peers))
}

// Client returns a client of this member alone.
func (m *Member) Client(t testing.TB) *clientv3.Client {
	t.Helper()
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{m.Address}, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}
