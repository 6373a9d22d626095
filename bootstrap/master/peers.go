package master

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/xebec-io/xebec/bootstrap/internal/epoch"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/membership"
	"github.com/xebec-io/xebec/internal/disk"
	"github.com/xebec-io/xebec/internal/wait"
)

func (c Config) storeDir() string  { return filepath.Join(c.DataDir, "store") }
func (c Config) peersFile() string { return filepath.Join(c.DataDir, host.PeersFile) }

// joinURLs returns the peers that the member asks to add it if it has no data. With none it founds
// a cluster, which is an error once the master has been in one: the nodes would trust the empty
// cluster, because it has the same keys, and would stop their pods.
func (c Config) joinURLs() ([]string, error) {
	saved, err := os.ReadFile(c.peersFile())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	hadCluster := err == nil
	urls := slices.Concat(c.Join, strings.Fields(string(saved)))
	if cluster, err := etcd.ClusterOf(c.storeDir()); cluster != 0 || err != nil {
		return urls, nil // the member repairs or reports a damaged identity itself
	}
	if len(urls) > 0 {
		if hadCluster && !c.onRealHost() {
			c.Logger.Warn("store: the data is missing; rejoining needs a quorum of the other masters, "+
				"or else `xebec store recover` on one of them, or a restore", "dir", c.storeDir(), "peers", urls)
		}
		return urls, nil
	}
	if r, err := host.ReadRecord(filepath.Dir(c.DataDir)); err == nil {
		hadCluster = hadCluster || r.Completed || r.Restored
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if hadCluster {
		return nil, fmt.Errorf("the cluster's data is missing from %s, and no other master is known. If its disk is not mounted, mount it. "+
			"If another master runs, write https://ADDRESS:2380 of it to %s. Otherwise restore a backup with `xebec init --restore`",
			c.storeDir(), c.peersFile())
	}
	return nil, nil
}

// keepPeers keeps the peers file in line with the membership, and notes the epoch.
func (m *master) keepPeers(ctx context.Context) error {
	for {
		if err := errors.Join(m.savePeers(m.store.Members(), m.store.ID()), epoch.Note(m.DataDir, m.position())); err != nil || !wait.For(ctx, time.Second) {
			return err
		}
	}
}

// savePeers writes nothing until the member has published its client URLs, which takes a quorum.
// Before that a founding member has no cluster to rejoin, and a joining one has no member list.
func (c Config) savePeers(list membership.List, self uint64) error {
	if own := list.Find(self); own == nil || len(own.ClientURLs) == 0 {
		return nil
	}
	var text []byte
	for _, other := range list.Members {
		if other.ID != self {
			text = fmt.Appendln(text, strings.Join(other.PeerURLs, " "))
		}
	}
	if err := disk.ReplaceFile(c.peersFile(), text, 0o600); err != nil {
		return err
	}
	former, err := host.ReadPeers(c.DataDir, host.FormerPeersFile)
	if len(former) == 0 {
		return err
	}
	return host.WriteFormerPeers(c.DataDir, slices.DeleteFunc(former, func(url string) bool {
		return slices.ContainsFunc(list.Members, func(m membership.Member) bool { return slices.Contains(m.PeerURLs, url) })
	}))
}
