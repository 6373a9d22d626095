package master

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/bootstrap/internal/enroll"
	"github.com/xebec-io/xebec/bootstrap/internal/epoch"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/loglimit"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/raftnode"
)

// knownPeers returns the peer URLs of all masters that this one has heard of.
func (c Config) knownPeers() ([]string, error) {
	urls, err := host.ReadPeers(c.DataDir, host.PeersFile, host.FormerPeersFile)
	return slices.DeleteFunc(slices.Concat(urls, c.Join, c.recordedPeers()), func(url string) bool { return url == c.url(c.PeerPort) }), err
}

// prepareRejoin waits, on a master that has lost its store or set it aside, until the newest store
// has a quorum. The member then joins that one.
func (m *master) prepareRejoin(ctx context.Context) error {
	if cluster, err := etcd.ClusterOf(m.storeDir()); cluster != 0 || err != nil {
		return nil // The member repairs or reports a damaged identity itself.
	}
	if r, err := host.ReadRecord(filepath.Dir(m.DataDir)); err != nil || !r.Completed {
		return err
	}
	for log := loglimit.New(m.Logger); ; {
		peers, err := m.knownPeers()
		if err != nil || len(peers) == 0 {
			return err // joinURLs says what to do without peers.
		}
		if err = m.chooseCluster(ctx, peers); err == nil || errors.Is(err, raftnode.ErrRemoved) {
			return err
		}
		log.Warn("", "store: cannot join yet; the data is missing, and rejoining needs a quorum of the other masters. Start them, "+
			"or run `xebec recover` on one that has its data, or `xebec init --restore` here", "peers", peers, "err", err)
		if !wait.For(ctx, time.Second) {
			return context.Cause(ctx)
		}
	}
}

func (m *master) chooseCluster(ctx context.Context, peers []string) error {
	peer, _ := m.newestOf(ctx, peers)
	if peer == "" {
		return errors.New("no master responds with a certificate of this host's CA")
	}
	address := m.apiAddressOf(peer)
	if _, err := m.probe(ctx, address, epoch.Ready); err != nil {
		return err
	}
	if err := m.checkNotRemoved(ctx, address); err != nil {
		return err
	}
	// Keys may have been rotated or restored while this master was no member. With its own it would
	// write Secrets that the others cannot read.
	var keys keysReport
	if err := m.callPeer(ctx, clusterapi.Master{Address: address}, http.MethodGet, nil, &keys); err != nil {
		return err
	}
	if err := keys.Secrets.Replace(m.CertDir); err != nil {
		return err
	}
	m.Join = []string{peer}
	return nil
}

func (m *master) checkNotRemoved(ctx context.Context, address string) error {
	config, err := m.peerAPITLS()
	if err != nil {
		return err
	}
	k, err := kubernetes.NewForConfig(&rest.Config{Host: "https://" + address, Transport: peerTransport(config), Timeout: keysTimeout})
	if err != nil {
		return err
	}
	records, err := enroll.Records(ctx, k)
	// A client that has no certificate of an accepted CA sends none.
	if apierrors.IsForbidden(err) || apierrors.IsUnauthorized(err) || err != nil && strings.Contains(err.Error(), "tls: unknown certificate authority") {
		return fmt.Errorf("%s rejects this master's keys, as after a rotation of the CAs in its absence: "+
			"run `xebec remove %s` there, `xebec reset` here, and join again (%w)", address, m.Name, err)
	}
	own := append(m.formerAddresses(), m.Address)
	if slices.ContainsFunc(records, func(h enroll.Host) bool { return h.Name == m.Name && !slices.Contains(own, h.Address) }) {
		return fmt.Errorf("rejoin as %s: %w", m.Name, raftnode.ErrRemoved)
	}
	return err
}

// recordHost lets `xebec remove` find a master without a node after a recovery has dropped its member.
func (m *master) recordHost(ctx context.Context) error {
	k, err := m.api.own()
	if err != nil {
		return err
	}
	component.Loop{Name: "host record", Logger: m.Logger, Sync: func(ctx context.Context) error {
		for m.api.Ready(ctx) != nil && wait.For(ctx, time.Second) {
		}
		return enroll.RecordMaster(ctx, k, m.Name, m.Address)
	}}.Run(ctx)
	return nil
}
