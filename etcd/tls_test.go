package etcd_test

import (
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/etcdtest"
	"github.com/xebec-io/xebec/internal/testing/porttest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
)

// Members use mutual TLS for raft, for RPCs and for a joining member's request.
func TestMutualTLS(t *testing.T) {
	server, client := peerTLS(t)
	secure := func(c *etcd.Config) {
		c.InitialCluster = strings.ReplaceAll(c.InitialCluster, "http://", "https://")
		for i := range c.PeerURLs {
			c.PeerURLs[i] = strings.ReplaceAll(c.PeerURLs[i], "http://", "https://")
		}
		c.PeerTLS, c.PeerClientTLS = server, client
	}
	members := etcdtest.Start(t, 2, secure)
	put(t, members[0], "a", "1", 0)
	if got := get(t, members[1], "a"); got != "1" {
		t.Errorf("the other member has %q", got)
	}

	l := porttest.Listen(t)
	url := "https://" + l.Addr().String()
	if _, _, err := members[0].AddMember(within(t), []string{url}, true); err != nil {
		t.Fatal(err)
	}
	cfg := etcd.Config{
		Name: "new", DataDir: "data", FS: vfs.NewMem(), Join: true,
		InitialCluster: members[0].Config.InitialCluster + ",new=" + url, PeerURLs: []string{url},
	}
	secure(&cfg)
	joined := etcdtest.Run(t, cfg, l)
	waittest.UntilTrue(t, "the new member has the data", func() bool { return joined.Revision() == members[0].Revision() })
}
