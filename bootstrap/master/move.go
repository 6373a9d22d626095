package master

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/bootstrap/internal/beacon"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/etcd/membership"
	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/loglimit"
	"github.com/xebec-io/xebec/internal/wait"
)

func (c Config) formerAddresses() []netip.Addr {
	if h := host.OwnerOf(c.CertDir, host.Master); h != nil {
		return h.Record.FormerAddresses
	}
	return nil
}

// recordedPeers returns the peer URLs of the other masters in the host's record, which `xebec move`
// keeps current.
func (c Config) recordedPeers() (urls []string) {
	if h := host.OwnerOf(c.CertDir, host.Master); h != nil {
		for _, master := range h.Record.Masters {
			if a, err := netip.ParseAddrPort(master); err == nil && a.Addr() != c.Address {
				urls = append(urls, phase.PeerURL(a.Addr()))
			}
		}
	}
	return urls
}

// rejoinAfterMove runs on a master that has ever changed its address. It corrects the member list,
// and calls the hosts that may not know the address: directly, and by a beacon for those that have
// moved too.
func (m *master) rejoinAfterMove(ctx context.Context) error {
	beacons, err := beacon.Listen(ctx)
	if err != nil {
		return err
	}
	defer beacons.Close()
	var nodesTold atomic.Bool
	var group sync.WaitGroup
	defer group.Wait()
	group.Go(func() { nodesTold.Store(m.tellNodes(ctx)) })
	if m.store != nil {
		group.Go(func() {
			component.Loop{
				Name: "peer URL", Logger: m.Logger, Sync: m.updatePeerURL, Resync: time.Minute,
				Backoff: wait.Backoff{First: time.Second, Max: 5 * time.Second},
			}.Run(ctx)
		})
	}
	log := loglimit.New(m.Logger)
	for heard := []string(nil); ctx.Err() == nil; heard = beacons.Heard(ctx) {
		peersMissing := m.store != nil && len(m.absentPeers()) > 0
		if peersMissing || !nodesTold.Load() {
			if err := beacon.Send(m.Address); err != nil {
				log.Warn("", "calling the hosts on this link failed", "err", err)
			}
		}
		if peersMissing {
			m.locatePeers(ctx, slices.Concat(heard, m.host.Record.Masters))
		}
	}
	return nil
}

// tellNodes gives every node this master's address. It returns false if ctx ends before that.
func (m *master) tellNodes(ctx context.Context) bool {
	var missing clusterapi.NodeFailures
	var told []string
	round := func() error {
		k, err := m.api.own()
		if err != nil {
			return err
		}
		nodes, err := k.CoreV1().Nodes().List(ctx, metav1.ListOptions{ResourceVersion: "0"})
		if err != nil {
			return err
		}
		if _, missing, err = clusterapi.AnnounceMaster(ctx, k, netip.AddrPortFrom(m.Address, m.APIPort), told); err != nil {
			return err
		}
		told = nil
		for _, node := range nodes.Items {
			if missing[node.Name] == nil {
				told = append(told, node.Name)
			}
		}
		return nil
	}
	// A node that stays away is NotReady, so this is no problem of the master's.
	for backoff := (wait.Backoff{First: time.Second, Max: 30 * time.Second}); round() != nil || len(missing) > 0; {
		if !backoff.Wait(ctx) {
			return false
		}
	}
	return true
}

// updatePeerURL puts this master's address into the member list. Until then the others reach it by
// the address that it gives in its handshakes.
func (m *master) updatePeerURL(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, keysTimeout)
	defer cancel()
	list, urls := m.store.Members(), []string{m.url(m.PeerPort)}
	own := list.Find(m.store.ID())
	if own == nil || slices.Equal(own.PeerURLs, urls) {
		return nil
	}
	_, err := m.store.UpdateMember(ctx, own.ID, urls)
	// Masters that have swapped their addresses would wait for each other, so each frees its old one.
	nowhere := []string{fmt.Sprintf("https://%x.invalid:%d", own.ID, m.PeerPort)}
	if errors.Is(err, membership.ErrPeerURLExists) && !slices.Equal(own.PeerURLs, nowhere) {
		_, failed := m.store.UpdateMember(ctx, own.ID, nowhere)
		err = errors.Join(err, failed)
	}
	if err != nil {
		return fmt.Errorf("record the new address %s in the store; if the other masters have moved too, see `xebec move --help`: %w", m.Address, err)
	}
	return nil
}
