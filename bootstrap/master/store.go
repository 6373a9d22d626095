package master

import (
	"context"
	"errors"
	"math"
	"net"
	"net/netip"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/xebec-io/xebec/bootstrap/internal/member"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/rpc"
)

// openStore opens this master's member, with the etcd API on it for operators.
func (m *master) openStore(ctx context.Context) (*member.Store, error) {
	join, err := m.joinURLs()
	if err != nil {
		return nil, err
	}
	server, client, err := m.storeTLS()
	if err != nil {
		return nil, err
	}
	peers, err := m.listenForStore(m.PeerPort)
	if err != nil {
		return nil, err
	}
	clients, err := m.listenForStore(m.ClientPort)
	if err != nil {
		return nil, errors.Join(err, peers.Close())
	}
	return member.Open(ctx, member.Config{
		Member: etcd.Config{
			Name: m.Name, DataDir: m.storeDir(),
			InitialCluster: m.InitialCluster, ClusterToken: m.ClusterToken, JoinURLs: join,
			Autopilot: true, ReplaceAfter: m.ReplaceAfter,
			CacheBytes: 8 << 20, // the API server's watch cache already holds every object
			PeerURLs:   []string{m.url(m.PeerPort)}, ClientURLs: []string{m.url(m.ClientPort)},
			PeerListeners: []net.Listener{peers}, PeerTLS: server, PeerClientTLS: client, PeerRootCAs: m.storeCAs.Roots,
		},
		Server: rpc.Config{Ports: []rpc.Port{{Listener: clients, TLS: server}}},
		Backup: m.Backup, Logger: m.Logger, Metrics: m.metrics,
	})
}

// listenForStore listens on all addresses, unless the whole master is confined to loopback.
func (c Config) listenForStore(port uint16) (net.Listener, error) {
	if c.Bind.IsLoopback() && c.Address.IsLoopback() {
		return net.Listen("tcp", netip.AddrPortFrom(c.Address, port).String())
	}
	return listen(port)
}

func (c Config) url(port uint16) string {
	return "https://" + netip.AddrPortFrom(c.Address, port).String()
}

// dialEtcd connects to the external store of a master that has no member.
func (c Config) dialEtcd() (*clientv3.Client, error) {
	cfg := *c.Etcd
	// A page of objects is larger than gRPC's default limit of 4 MiB.
	cfg.DialOptions = []grpc.DialOption{grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32))}
	cfg.DialKeepAliveTime, cfg.DialKeepAliveTimeout = 30*time.Second, 10*time.Second
	cfg.Logger = zap.NewNop() // callers log the errors
	return clientv3.New(cfg)
}
