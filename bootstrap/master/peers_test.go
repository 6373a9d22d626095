package master

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/etcd/membership"
)

func TestAMasterFoundsAClusterOnlyOnce(t *testing.T) {
	all := []membership.Member{
		{ID: 1, PeerURLs: []string{"a"}, Attributes: membership.Attributes{ClientURLs: []string{"published"}}},
		{ID: 2, PeerURLs: []string{"b"}}, {ID: 3, PeerURLs: []string{"c"}},
	}
	for name, tc := range map[string]struct {
		record         host.Record
		members        []membership.Member // as an earlier run saw them
		join, identity string
		want           string
		refused        bool
	}{
		"an interrupted init":        {},
		"founders without a quorum":  {members: []membership.Member{{ID: 1}, all[1]}},
		"the first of three":         {record: host.Record{Completed: true}, members: all, want: "b c"},
		"one that joined":            {members: all, join: "d", want: "d b c"},
		"the only master":            {members: all[:1], refused: true},
		"the only master, with data": {members: all[:1], identity: `{"member":1,"cluster":7}`},
		"no peers file after init":   {record: host.Record{Completed: true}, refused: true},
		"an interrupted restore":     {record: host.Record{Restored: true}, refused: true},
	} {
		dir := t.TempDir()
		c := Config{DataDir: filepath.Join(dir, "server"), Join: strings.Fields(tc.join), Logger: slog.New(slog.DiscardHandler)}
		member := filepath.Join(c.storeDir(), "member")
		err := errors.Join(os.MkdirAll(member, 0o700), tc.record.Write(dir), c.savePeers(membership.List{Members: tc.members}, 1))
		if tc.identity != "" {
			err = errors.Join(err, os.WriteFile(filepath.Join(member, "identity"), []byte(tc.identity), 0o600))
		}
		if err != nil {
			t.Fatal(err)
		}
		if urls, err := c.joinURLs(); strings.Join(urls, " ") != tc.want || (err != nil) != tc.refused {
			t.Errorf("%s: joins %q with error %v, want %q, refused: %v", name, urls, err, tc.want, tc.refused)
		}
	}
}

// A directory in a file's place makes the read fail even for root.
func TestAnUnreadableFileFoundsNoCluster(t *testing.T) {
	for _, name := range []string{host.PeersFile, filepath.Join("..", host.RecordFile)} {
		c := Config{DataDir: filepath.Join(t.TempDir(), "server")}
		if err := os.MkdirAll(filepath.Join(c.DataDir, name), 0o700); err != nil {
			t.Fatal(err)
		}
		if urls, err := c.joinURLs(); !errors.Is(err, syscall.EISDIR) {
			t.Errorf("%s: joins %q with error %v", name, urls, err)
		}
	}
}

func TestAFailedWriteKeepsTheKnownPeers(t *testing.T) {
	c := newCluster(t)
	m, obstacle := c.m2, c.m2.peersFile()+".new"
	once, cancel := context.WithCancel(t.Context())
	cancel()
	keep := func(wantErr error, want string) {
		t.Helper()
		err := m.keepPeers(once)
		if text, _ := os.ReadFile(m.peersFile()); !errors.Is(err, wantErr) || string(text) != want {
			t.Errorf("got %q and %v, want %q and %v", text, err, want, wantErr)
		}
	}
	c.must(os.WriteFile(m.peersFile(), []byte("earlier\n"), 0o600), os.MkdirAll(filepath.Join(obstacle, "entry"), 0o700))
	keep(syscall.ENOTEMPTY, "earlier\n")
	c.must(os.RemoveAll(obstacle))
	keep(nil, c.m1.url(m.PeerPort)+"\n")
}
