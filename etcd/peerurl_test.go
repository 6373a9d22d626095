package etcd_test

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/etcdtest"
	"github.com/xebec-io/xebec/etcd/membership"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/testing/porttest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
)

func peerTLS(t *testing.T) (server, client *tls.Config) {
	t.Helper()
	authority, err := pki.NewAuthority("test", time.Now())
	noError(t, err)
	pair, err := authority.Issue(pki.Subject{User: "member", IPs: []net.IP{net.IPv4(127, 0, 0, 1)}}, time.Now())
	noError(t, err)
	cert, err := pair.TLS()
	noError(t, err)
	certs := []tls.Certificate{cert}
	return &tls.Config{Certificates: certs, ClientCAs: authority.Pool(), ClientAuth: tls.RequireAndVerifyClientCert},
		&tls.Config{Certificates: certs, RootCAs: authority.Pool()}
}

func memberConfig(name, url string) etcd.Config {
	return etcd.Config{Name: name, DataDir: "data", FS: vfs.NewMem(), PeerURLs: []string{url}}
}

// addLearner repeats the call during elections.
func addLearner(t *testing.T, m *etcdtest.Member, url string) (err error) {
	t.Helper()
	waittest.UntilTrue(t, "add "+url, func() bool {
		_, _, err = m.AddMember(within(t), []string{url}, true)
		return !transient(err)
	})
	if errors.Is(err, membership.ErrPeerURLExists) { // an attempt that timed out took effect
		return nil
	}
	return err
}

// A cluster changes to TLS one member at a time, and all members serve after each step.
func TestRollingChangeToTLS(t *testing.T) {
	server, client := peerTLS(t)
	members := etcdtest.Start(t, 3, func(c *etcd.Config) { c.PeerClientTLS = client })
	for i, m := range members {
		urls := []string{strings.Replace(m.Config.PeerURLs[0], "http:", "https:", 1)}
		if i < 2 { // the last member's URL stays http in the member list
			waittest.UntilTrue(t, "update the member", func() bool {
				_, err := m.UpdateMember(within(t), m.ID(), urls)
				return err == nil
			})
		}
		noError(t, m.Stop())
		m.Config.PeerURLs, m.Config.PeerTLS = urls, server
		members[i] = m.Restart(t)
		for _, m := range members {
			put(t, m, "step", fmt.Sprint(i), 0)
		}
	}
}

func TestPeerListenersWithAndWithoutTLS(t *testing.T) {
	server, client := peerTLS(t)
	plain := porttest.Listen(t)
	m := etcdtest.Start(t, 1, func(c *etcd.Config) {
		c.PeerTLS, c.PeerClientTLS, c.PlainPeerListeners = server, client, []net.Listener{plain}
	})[0]
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: client, ForceAttemptHTTP2: true}}
	defer web.CloseIdleConnections()
	for _, url := range []string{"http://" + plain.Addr().String(), strings.Replace(m.Config.PeerURLs[0], "http:", "https:", 1)} {
		for path, want := range map[string]string{"/members": "peerURLs", "/version": "etcdcluster", "/raft/probing": "xebec store follow"} {
			resp, err := web.Get(url + path)
			noError(t, err)
			body, err := io.ReadAll(resp.Body)
			resp.Body.Close()
			if !strings.Contains(string(body), want) {
				t.Errorf("%s%s: %s, %v", url, path, body, err)
			}
		}
	}
}

func TestPeersOnUnixSockets(t *testing.T) {
	dir, err := os.MkdirTemp("", "xebec") // the path of t.TempDir may be too long for a socket
	noError(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	var members []*etcdtest.Member
	for _, name := range []string{"a", "b"} {
		l, err := net.Listen("unix", filepath.Join(dir, name))
		noError(t, err)
		cfg := memberConfig(name, "unix://"+l.Addr().String())
		cfg.InitialCluster = fmt.Sprintf("a=unix://%s/a,b=unix://%[1]s/b", dir)
		members = append(members, etcdtest.Run(t, cfg, l))
	}
	put(t, members[0], "a", "1", 0)
	if got := get(t, members[1], "a"); got != "1" {
		t.Errorf("the other member has %q", got)
	}
}

// A member recognizes another spelling of its own URL when it bootstraps a cluster, joins one or
// replaces its previous ID. The name does not matter for joining.
func TestPeerURLSpelling(t *testing.T) {
	respell := strings.NewReplacer("127.0.0.1", "[::ffff:7f00:1]").Replace
	first := etcdtest.Start(t, 1, func(c *etcd.Config) { c.InitialCluster = respell(c.InitialCluster) })[0]
	put(t, first, "a", "1", 0)

	l := porttest.Listen(t)
	url := "http://" + l.Addr().String()
	noError(t, addLearner(t, first, strings.Replace(url, "127.0.0.1", "localhost", 1)))
	cfg := memberConfig(first.Config.Name, url)
	cfg.Join, cfg.InitialCluster = true, first.Config.InitialCluster+","+cfg.Name+"="+respell(url)
	second := etcdtest.Run(t, cfg, l)
	waittest.UntilTrue(t, "the second member has the data", func() bool { return second.Revision() == first.Revision() })

	noError(t, second.Stop())
	second.Config.FS, second.Config.JoinURLs = vfs.NewMem(), first.Config.PeerURLs
	third := second.Restart(t)
	if members := first.Members(); len(members.Members) != 2 || members.Find(third.ID()) == nil || third.ID() == second.ID() {
		t.Errorf("members %+v; %x should have replaced %x", members, third.ID(), second.ID())
	}
}

func TestBootstrapRejections(t *testing.T) {
	for _, tc := range []struct {
		cluster string
		join    bool
		want    string
	}{
		{"a=http://127.0.0.2:1", false, "but its peer URLs are"},
		{"a=http://127.0.0.1:2", false, "but its peer URLs are"},
		{"a=https://127.0.0.1:1", false, "but its peer URLs are"},
		{"a=http://127.0.0.1:1,a=http://127.0.0.1:2", false, "but its peer URLs are"},
		{"a=http://localhost:1", true, "has no other member"},
	} {
		cfg := singleMember(t.TempDir())
		cfg.InitialCluster, cfg.Join = tc.cluster, tc.join
		if err := openError(t, cfg); !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v", tc.cluster, err)
		}
	}
}

func TestWaitsAreLogged(t *testing.T) {
	l, absent := porttest.Listen(t), "http://"+porttest.Reserve(t)
	log := new(safeBuffer)
	cfg := memberConfig("a", "http://"+l.Addr().String())
	cfg.InitialCluster = "a=" + cfg.PeerURLs[0] + ",b=" + absent
	cfg.Logger, cfg.TickInterval = slog.New(slog.NewTextHandler(log, nil)), 2*time.Millisecond
	etcdtest.Run(t, cfg, l)
	for _, want := range []string{"waiting for the other founding members", "connection refused", "waiting for a leader", "unreachable=[" + absent} {
		waittest.UntilTrue(t, "the log has "+want, func() bool { return strings.Contains(log.String(), want) })
	}
}

func TestMaxLearners(t *testing.T) {
	for limit, want := range map[int]int{-1: 0, 0: 1, 5: 5} {
		m := etcdtest.Start(t, 1, func(c *etcd.Config) { c.MaxLearners = limit })[0]
		for range want {
			noError(t, addLearner(t, m, "http://"+porttest.Reserve(t)))
		}
		if err := addLearner(t, m, "http://"+porttest.Reserve(t)); !errors.Is(err, membership.ErrTooManyLearners) {
			t.Errorf("limit %d: learner %d: %v", limit, want+1, err)
		}
	}
}

// MaxRequestBytes also applies above raft's own default limit of 8 MiB.
func TestLargeRequestLimit(t *testing.T) {
	m := etcdtest.Start(t, 1, func(c *etcd.Config) { c.MaxRequestBytes = 10 << 20 })[0]
	op := kv.Op{Put: &kv.PutRequest{Key: []byte("a"), Value: make([]byte, 9<<20)}}
	// The size is checked first, so a timeout on a busy machine also shows that it was accepted.
	if _, err := m.Txn(within(t), &kv.TxnRequest{Then: []kv.Op{op}}); err != nil && !transient(err) {
		t.Error(err)
	}
}
