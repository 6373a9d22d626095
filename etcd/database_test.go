package etcd_test

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/auth"
	"github.com/xebec-io/xebec/etcd/etcdtest"
	"github.com/xebec-io/xebec/internal/testing/porttest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
)

func export(t *testing.T, m *etcdtest.Member) string {
	t.Helper()
	db, err := m.ExportDatabase(within(t))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	path := filepath.Join(t.TempDir(), "db")
	file, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if _, err := db.WriteTo(file); err != nil {
		t.Fatal(err)
	}
	return path
}

// A cluster restored from a database file has the old one's revisions, history and leases on every
// member.
func TestRestoreDatabase(t *testing.T) {
	old := etcdtest.Start(t, 1, nil)[0]
	put(t, old, "a", "1", 0)
	before := old.Revision()
	put(t, old, "a", "2", 0)
	put(t, old, "gone", "1", 0)
	if _, _, err := old.GrantLease(within(t), 7, 1000); err != nil {
		t.Fatal(err)
	}
	put(t, old, "leased", "1", 7)
	for _, c := range []auth.Change{
		{Do: auth.AddUser, User: auth.Root}, {Do: auth.GrantRole, User: auth.Root, Role: auth.Root}, {Do: auth.Enable},
	} {
		if err := old.ChangeAuth(within(t), &c); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := old.Txn(within(t), &kv.TxnRequest{Then: []kv.Op{{Delete: &kv.DeleteRequest{Span: kv.Span{Key: []byte("gone")}}}}}); err != nil {
		t.Fatal(err)
	}
	path := export(t, old)

	var listeners [3]net.Listener
	var cluster []string
	names := [3]string{"x", "y", "z"}
	for i := range listeners {
		listeners[i] = porttest.Listen(t)
		cluster = append(cluster, names[i]+"=http://"+listeners[i].Addr().String())
	}
	var members [3]*etcdtest.Member
	for i, l := range listeners {
		r := etcd.Restore{
			Path: path, Name: names[i], DataDir: filepath.Join(t.TempDir(), "data"),
			InitialCluster: strings.Join(cluster, ","), PeerURLs: []string{"http://" + l.Addr().String()},
		}
		if _, err := r.Run(); err != nil {
			t.Fatal(err)
		}
		if _, err := r.Run(); err == nil {
			t.Error("a data directory was restored over another")
		}
		members[i] = etcdtest.Run(t, etcd.Config{
			Name: r.Name, DataDir: r.DataDir, InitialCluster: r.InitialCluster, PeerURLs: r.PeerURLs,
		}, l)
	}

	m := members[0]
	past, err := m.Range(within(t), &kv.RangeRequest{Span: kv.Span{Key: []byte("a")}, Revision: before})
	if err != nil || len(past.KVs) != 1 || string(past.KVs[0].Value) != "1" || past.Revision != old.Revision() {
		t.Errorf("the past: %+v, %v", past, err)
	}
	if got := get(t, m, "gone"); got != "" {
		t.Errorf("a deleted key came back: %q", got)
	}
	if l, err := m.Lease(within(t), 7, true); err != nil || len(l.Keys) != 1 {
		t.Errorf("the lease: %+v, %v", l, err)
	}
	if who, err := m.Auth(within(t), &auth.Operation{}); err != nil || !who.Enabled || who.User(auth.Root) == nil {
		t.Errorf("the users: %+v, %v", who, err)
	}
	put(t, m, "a", "3", 0)
	for _, other := range members[1:] {
		waittest.UntilTrue(t, "the members agree", func() bool { return m.Agrees(within(t), other.ID()) })
	}
}

// A cancelled export stops, and lets the member close.
func TestExportCancelled(t *testing.T) {
	m := etcdtest.Start(t, 1, nil)[0]
	put(t, m, "a", "1", 0)
	ctx, cancel := context.WithCancel(within(t))
	db, err := m.ExportDatabase(ctx)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	cancel()
	if _, err := db.WriteTo(io.Discard); !errors.Is(err, context.Canceled) {
		t.Errorf("written after all: %v", err)
	}
	if late, err := m.ExportDatabase(ctx); err == nil {
		late.Close()
		t.Error("exported after all")
	}
}

// Starting a member on an etcd data directory fails with instructions for importing the data.
func TestOpenRefusesTheDirectoryOfAnEtcd(t *testing.T) {
	dir := t.TempDir()
	if err := errors.Join(os.MkdirAll(filepath.Join(dir, "member", "snap"), 0o700), os.WriteFile(filepath.Join(dir, "member", "snap", "db"), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	l := porttest.Listen(t)
	url := "http://" + l.Addr().String()
	m, err := etcd.Open(within(t), etcd.Config{
		Name: "a", DataDir: dir, InitialCluster: "a=" + url, PeerURLs: []string{url}, ClientURLs: []string{url}, PeerListeners: []net.Listener{l},
	})
	if err == nil {
		m.Close()
		t.Fatal("a member began in the directory of an etcd")
	}
	if !strings.Contains(err.Error(), "xebec snapshot restore") {
		t.Error(err)
	}
}
