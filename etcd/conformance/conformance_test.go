package conformance_test

import (
	"os"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/xebec-io/xebec/apiserver/storage"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/client"
	"github.com/xebec-io/xebec/etcd/conformance"
	"github.com/xebec-io/xebec/etcd/etcdtest"
)

var (
	_ storage.KV = (*etcd.Member)(nil)
	_ storage.KV = (*client.KV)(nil)
)

func TestMain(m *testing.M) { os.Exit(etcdtest.RunOnBoth(m)) }

func TestMember(t *testing.T) {
	member := etcdtest.Start(t, 1, nil)[0]
	conformance.Run(t, func() conformance.KV { return member.Member })
}

func TestClient(t *testing.T) {
	member := etcdtest.Start(t, 1, nil)[0]
	conformance.Run(t, func() conformance.KV { return client.New(member.Client(t)) })
}

// TestUpstream validates the suite itself against the etcd at the address in XEBEC_ETCD.
func TestUpstream(t *testing.T) {
	address := os.Getenv("XEBEC_ETCD")
	if address == "" {
		t.Skip("run `make upstream-etcd-flags`")
	}
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{address}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	conformance.Run(t, func() conformance.KV { return client.New(c) })
}
