package setup

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/disk"
	"github.com/xebec-io/xebec/internal/input"
	"github.com/xebec-io/xebec/store"
)

// Snapshot creates the data directory of a store member from saved data. It is called twice, and
// must yield the same data both times.
type Snapshot func(context.Context, etcd.Restore) error

// Origin is an earlier cluster that [Init] continues. [OpenBackup] and [OpenImport] return one.
type Origin struct {
	// Flags are the settings of the earlier cluster, as flags of `xebec init`. The user's own win.
	Flags map[string][]string

	snapshot Snapshot
	revision kv.Revision // of the snapshot
	secrets  certs.Secrets
	files    map[string][]byte // to create, by their paths
	masters  []string          // API addresses of the earlier masters
	check    func(*setup) error
	report   string // what Init tells the operator at the end
	otherCAs bool   // it has replaced the CAs of this host
	restored bool   // this run has created the store
	foreign  bool   // its nodes do not run Xebec
}

// scratchDir, in the state directory, holds a snapshot while it is inspected.
const scratchDir = "restore.tmp"

// ResumeOrigin returns the Origin for a host whose store an earlier run has restored or imported,
// and otherwise nil. That run has saved the settings, so the backup is not read again.
func ResumeOrigin(dir string, imported bool) *Origin {
	dir = cmp.Or(dir, access.DefaultDir)
	if r, err := host.ReadRecord(dir); err == nil && r.Restored && hasStore(host.NewLocal(dir, r)) {
		return &Origin{foreign: imported}
	}
	return nil
}

// inspect restores a snapshot only to read it, so that a wrong key or setting changes nothing.
func (snapshot Snapshot) inspect(ctx context.Context, dir string, read func(*store.Store) error) (err error) {
	if os.Geteuid() != 0 {
		return errNeedsRoot
	}
	dir = cmp.Or(dir, access.DefaultDir)
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		defer os.Remove(dir)
	}
	scratch := filepath.Join(dir, scratchDir)
	if err := errors.Join(os.MkdirAll(dir, 0o755), os.RemoveAll(scratch)); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(scratch)) }()
	var unusable error
	const url = "http://localhost:2380"
	err = snapshot(ctx, etcd.Restore{Name: "scratch", DataDir: scratch, InitialCluster: "scratch=" + url, PeerURLs: []string{url},
		Inspect: func(s *store.Store) error {
			unusable = read(s)
			return unusable
		}})
	return cmp.Or(unusable, err)
}

// WriteFiles creates the configuration files of the earlier cluster. Files that exist stay.
func (o *Origin) WriteFiles(progress io.Writer) error {
	for _, name := range slices.Sorted(maps.Keys(o.files)) {
		if text, err := os.ReadFile(name); err == nil {
			if string(text) != string(o.files[name]) {
				fmt.Fprintf(progress, "warning: %s differs from the one in the backup, and stays as it is\n", name)
			}
			continue
		}
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), disk.ReplaceFile(name, o.files[name], 0o600)); err != nil {
			return err
		}
		fmt.Fprintf(progress, "restored %s\n", name)
	}
	return nil
}

// checkOrigin refuses to make a second cluster with the same keys beside one that still runs.
func (s *setup) checkOrigin(ctx context.Context) error {
	o := s.Origin
	if o == nil {
		// The keys may be missing too, and Init would create new ones.
		if s.record.Completed && !hasStore(s.host) {
			return fmt.Errorf("the cluster's data is missing from %s. If its disk is not mounted, mount it. If other masters run, `xebec start` rejoins them. "+
				"Otherwise restore a backup with `xebec init --restore`", storeDir(s.host))
		}
		// An empty cluster with the restored keys would make the nodes delete their pods.
		if s.record.Restored && !hasStore(s.host) {
			return errors.New("a restore or an import on this host was interrupted: run that command again")
		}
		return nil
	}
	s.record.Restored = true
	if hasStore(s.host) && !s.Replace {
		fmt.Fprintln(s.progress, "This host keeps the data that an earlier run has restored. "+replaceAdvice+".")
		return nil
	}
	if err := o.check(s); err != nil {
		return err
	}
	// On a master, the cluster may have other masters and CAs by now than the backup knows.
	peers, _ := host.ReadPeers(s.host.DataDir(host.Master), host.PeersFile)
	cas, _ := os.ReadFile(filepath.Join(s.host.CertDir(host.Master), certs.ClusterCA+".crt"))
	for _, peer := range append(peers, phase.PeerURL(s.record.Address)) {
		o.masters = append(o.masters, phase.WithAPIPort(input.Host(peer)))
	}
	if master := firstServing(ctx, o.masters, append(cas, o.secrets[certs.ClusterCA+".crt"]...)); master != "" {
		return fmt.Errorf("a master of this cluster still runs at %s. Stop it with `xebec stop`, or else two clusters would manage the same nodes. "+
			"If it has its data, `xebec recover` loses less than a restore", master)
	}
	return nil
}

func storeDir(h host.Host) string { return filepath.Join(h.DataDir(host.Master), "store") }

// hasStore is also true for a store that is damaged.
func hasStore(h host.Host) bool {
	cluster, err := etcd.ClusterOf(storeDir(h))
	return cluster != 0 || err != nil
}

// restoreStore creates the keys and the store.
func (s *setup) restoreStore(ctx context.Context) error {
	r := s.record
	if hasStore(s.host) && !s.Replace {
		return nil
	}
	if s.again {
		if err := s.vacate(ctx); err != nil {
			return err
		}
	}
	var peers []string
	for _, master := range s.Origin.masters {
		if address, err := netip.ParseAddrPort(master); err == nil && !s.Origin.foreign {
			peers = append(peers, phase.PeerURL(address.Addr()))
		}
	}
	dir := s.host.CertDir(host.Master)
	secrets := s.Origin.secrets.WithLaterCAs(dir)
	own, _ := os.ReadFile(filepath.Join(dir, certs.ClusterCA+".crt"))
	s.Origin.otherCAs = string(own) != string(secrets[certs.ClusterCA+".crt"])
	if err := errors.Join(secrets.Replace(dir), host.RetirePeers(s.host.DataDir(host.Master), peers...)); err != nil {
		return err
	}
	url := phase.PeerURL(r.Address)
	err := s.Origin.snapshot(ctx, etcd.Restore{
		Name: r.Name, DataDir: storeDir(s.host), InitialCluster: r.Name + "=" + url, PeerURLs: []string{url}, ClusterToken: rand.Text(),
		Skip: s.nextEpoch(s.Origin.revision) - s.Origin.revision,
	})
	s.Origin.restored = err == nil
	return err
}

// vacate makes room on a master for the restored store and keys. Its containers keep running.
func (s *setup) vacate(ctx context.Context) error {
	if err := Stop(ctx, s.Dir, io.Discard); err != nil {
		return err
	}
	if kept, err := etcd.SetAside(storeDir(s.host)); err == nil {
		s.Origin.report += fmt.Sprintf("\nWrites after the restored time are lost. This master's previous data stays in %s until you delete it.\n", kept)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return os.RemoveAll(access.AdminConfig(s.Dir)) // It is made again with the restored CA.
}

// readSecrets shows that the encryption keys fit the data.
func (s *setup) readSecrets(ctx context.Context) error {
	k, err := s.client()
	if err != nil {
		return err
	}
	for options := (metav1.ListOptions{Limit: 200}); ; {
		page, err := k.CoreV1().Secrets("").List(ctx, options)
		if err != nil {
			return fmt.Errorf("%w: add the missing key to %s", err, filepath.Join(s.host.CertDir(host.Master), certs.EncryptionFile))
		}
		if options.Continue = page.Continue; options.Continue == "" {
			return nil
		}
	}
}
