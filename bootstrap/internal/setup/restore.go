package setup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/internal/apis/rotation"
	"github.com/xebec-io/xebec/internal/disk"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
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
	foreign  bool   // its nodes do not run Xebec
}

// scratchDir, in the state directory, holds a snapshot while it is inspected.
const scratchDir = "restore.tmp"

// revisionJump returns how far to advance a restored revision, so that clients which have seen later
// ones list again. The new revision follows the clock, at a rate that no cluster's writes reach. With
// a fixed jump, a second restore from the same backup would end below the revisions of the first,
// and the nodes' watches would miss events.
func revisionJump(restored kv.Revision, now time.Time) kv.Revision {
	const perSecond, withoutClock = 100_000, 1_000_000_000
	if jump := kv.Revision(now.Unix())*perSecond - restored; jump > perSecond {
		return jump
	}
	return withoutClock
}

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
	if r, err := host.ReadRecord(dir); err == nil && !r.Restored {
		return fmt.Errorf("this host is already %s of a cluster. %s", describeHost(r), resetAdvice)
	}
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
				"Otherwise restore a backup (`xebec reset`, then `xebec init --restore`)", storeDir(s.host))
		}
		// An empty cluster with the restored keys would make the nodes delete their pods.
		if s.record.Restored && !hasStore(s.host) {
			return errors.New("a restore or an import on this host was interrupted: run that command again")
		}
		return nil
	}
	s.record.Restored = true
	if hasStore(s.host) {
		fmt.Fprintln(s.progress, "This host keeps the data that an earlier run has restored. To restore again, run `xebec reset` first.")
		return nil
	}
	if err := o.check(s); err != nil {
		return err
	}
	if master := firstServing(ctx, o.masters, o.secrets[certs.ClusterCA+".crt"]); master != "" {
		return fmt.Errorf("a master of this cluster still runs at %s. Stop it with `xebec stop`, or else two clusters would manage the same nodes. "+
			"If it has its data, `xebec store recover` loses less than a restore", master)
	}
	return nil
}

func storeDir(h host.Host) string { return filepath.Join(h.DataDir(host.Master), "store") }

// hasStore relies on the member's directory appearing atomically.
func hasStore(h host.Host) bool {
	_, err := os.Stat(filepath.Join(storeDir(h), "member"))
	return err == nil
}

// restoreStore creates the keys and the store.
func (s *setup) restoreStore(ctx context.Context) error {
	r := s.record
	if hasStore(s.host) {
		return nil
	}
	if err := s.Origin.secrets.Write(s.host.CertDir(host.Master)); err != nil {
		return err
	}
	url := phase.PeerURL(r.Address)
	return s.Origin.snapshot(ctx, etcd.Restore{
		Name: r.Name, DataDir: storeDir(s.host), InitialCluster: r.Name + "=" + url, PeerURLs: []string{url}, ClusterToken: r.StoreToken,
		Skip: revisionJump(s.Origin.revision, time.Now()),
	})
}

// readSecrets shows that the encryption keys fit the data.
func (s *setup) readSecrets(ctx context.Context) error {
	k, _, err := phase.Client(phase.APIAddress(s.record.Address), s.host.CertDir(host.Master), certs.Admin)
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

// recallNodes tells the nodes where their master is now, and the operator which ones are left over.
func (s *setup) recallNodes(ctx context.Context) error {
	r := s.record
	k, _, err := phase.Client(phase.APIAddress(r.Address), s.host.CertDir(host.Master), certs.Admin)
	if err != nil {
		return err
	}
	body, err := json.Marshal([]netip.AddrPort{netip.MustParseAddrPort(phase.APIAddress(r.Address))})
	if err != nil {
		return err
	}
	total, failed, err := clusterapi.PostToNodes(ctx, k, identity.NodeMastersPath, body, []string{r.Name})
	if err != nil {
		return err
	}
	// The pods' tokens may be signed by a key from after the restored time.
	_, stale, err := clusterapi.PostToNodes(ctx, k, rotation.NodeTokensPath, nil, append(slices.Collect(maps.Keys(failed)), r.Name))
	if err != nil {
		return err
	}
	maps.Copy(failed, stale)
	s.Origin.report = "\nThe cluster has the keys of the restored time: its next backups need the recovery key of this restore,\n" +
		"and any rotation since that time has to be repeated.\n"
	s.Origin.report += fmt.Sprintf("\n%d of %d other nodes have reconnected.\n", total-len(failed), total)
	if len(failed) > 0 {
		s.Origin.report += fmt.Sprintf("These have not:\n%s\n"+
			"Run `xebec remove NAME` for each host that is lost, so that its pods move and it can join again.\n"+
			"For one that returns later, run this command again: it keeps the restored data.\n", failed)
	}
	return nil
}
