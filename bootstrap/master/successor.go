package master

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/xebec-io/xebec/bootstrap/internal/enroll"
	"github.com/xebec-io/xebec/bootstrap/internal/epoch"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/internal/wait"
)

// A recovery or a restore on one master founds a new store. The other masters notice its higher
// epoch, set their own data aside and exit. Their next start rejoins (rejoin.go).

const (
	successorInterval = time.Second
	successorTimeout  = 2 * time.Second
)

// errReplaced ends a master whose store has a successor.
var errReplaced = errors.New("the cluster was recovered or restored on another master")

// onRealHost reports whether `xebec init` or `xebec join` has set this master up. Only then do all
// masters have the same ports, the CAs' keys, and a service manager.
func (c Config) onRealHost() bool { return c.Etcd == nil && host.Exists(filepath.Dir(c.DataDir)) }

func (m *master) position() epoch.Position {
	if m.store == nil {
		return epoch.Position{}
	}
	return epoch.Position{Cluster: m.store.ClusterID(), Member: m.store.ID(), Epoch: m.store.Epoch(), Revision: m.store.Revision(), Name: m.Name}
}

func (m *master) watchForSuccessor(ctx context.Context) error {
	for wait.For(ctx, successorInterval) {
		if err := cmp.Or(m.checkForSuccessor(ctx), m.checkFormerPeers(ctx)); err != nil {
			return err
		}
	}
	return nil
}

// checkFormerPeers ignores and forgets a host that was removed: what its owner does with it must not
// end this cluster.
func (m *master) checkFormerPeers(ctx context.Context) error {
	former, _ := host.ReadPeers(m.DataDir, host.FormerPeersFile) // keepPeers reports the error.
	peer, newest := m.newestOf(ctx, former)
	k, err := m.api.own()
	if err != nil || !newest.Replaces(m.position()) {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, keysTimeout)
	defer cancel()
	switch records, err := enroll.Records(ctx, k); {
	case err != nil: // It takes no writes either, so this can wait.
	case slices.ContainsFunc(records, func(h enroll.Host) bool { return h.Name == newest.Name && phase.PeerURL(h.Address) != peer }):
		err := host.WriteFormerPeers(m.DataDir, slices.DeleteFunc(former, func(url string) bool { return url == peer }))
		m.Logger.Warn("store: ignoring the recovery of a master that was removed; reset that host", "peer", peer, "err", err)
	default:
		return fmt.Errorf("%w, %s", errReplaced, peer)
	}
	return nil
}

// checkForSuccessor asks the members that are not heard from, so a healthy cluster asks none.
func (m *master) checkForSuccessor(ctx context.Context) error {
	absent := m.absentPeers()
	if len(absent) == 0 {
		return nil
	}
	peer, newest := m.newestOf(ctx, absent)
	if !newest.Replaces(m.position()) {
		// A member may have moved. A host that is no member was removed, and does not count.
		peer, newest = m.newestOf(ctx, slices.DeleteFunc(m.recordedPeers(), func(url string) bool { return slices.Contains(absent, url) }))
		if newest.Name == "" || m.masterAddress(newest.Name) == "" {
			return nil
		}
	}
	if newest.Replaces(m.position()) {
		return fmt.Errorf("%w, %s", errReplaced, peer)
	}
	return nil
}

// absentPeers returns the URLs of the members that this one should hear from and does not.
func (m *master) absentPeers() (absent []string) {
	raft, members := m.store.Leadership(), m.store.Members().Members
	if len(members) == 0 { // It has joined, but has received nothing yet.
		absent, _ = m.knownPeers()
	}
	for _, other := range members {
		if other.ID != m.store.ID() && (raft.Leader == 0 || raft.Leader == raft.ID && !raft.Peers[other.ID].Active) {
			absent = append(absent, other.PeerURLs...)
		}
	}
	return absent
}

// newestOf returns the peer with the highest epoch, and in it the highest revision, or "" if none responds.
func (m *master) newestOf(ctx context.Context, peers []string) (peer string, newest epoch.Position) {
	ctx, cancel := context.WithTimeout(ctx, successorTimeout)
	defer cancel()
	type result struct {
		epoch.Position
		peer string
		err  error
	}
	peers = slices.Compact(slices.Sorted(slices.Values(peers)))
	results := make(chan result)
	for _, peer := range peers {
		go func() {
			p, err := m.probe(ctx, m.apiAddressOf(peer), epoch.Live)
			results <- result{p, peer, err}
		}()
	}
	for range peers {
		if r := <-results; r.err == nil && (peer == "" || r.Replaces(newest) || !newest.Replaces(r.Position) && r.Revision > newest.Revision) {
			peer, newest = r.peer, r.Position
		}
	}
	return peer, newest
}

// yieldToSuccessor sets the closed store aside, if cause calls for that.
func (c Config) yieldToSuccessor(cause error) error {
	if !errors.Is(cause, errReplaced) && !errors.Is(cause, etcd.ErrOtherCluster) {
		return cause
	}
	if err := host.RetirePeers(c.DataDir); err != nil {
		return errors.Join(cause, err)
	}
	kept, err := etcd.SetAside(c.storeDir())
	if err != nil {
		return errors.Join(cause, err)
	}
	return fmt.Errorf("%w. This master restarts and rejoins. Its previous data stays in %s until you delete it", cause, kept)
}
