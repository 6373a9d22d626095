package etcd_test

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/internal/testing/porttest"
)

func TestJoinAnEtcd(t *testing.T) {
	peer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { // also at /raft/probing
		w.Header().Set("X-Etcd-Cluster-ID", "1")
		fmt.Fprint(w, "[]")
	}))
	defer peer.Close()
	l := porttest.Listen(t)
	urls := []string{"http://" + l.Addr().String()}
	_, err := etcd.Open(within(t), etcd.Config{
		Name: "b", DataDir: t.TempDir(), JoinURLs: []string{peer.URL}, PeerURLs: urls, ClientURLs: urls, PeerListeners: []net.Listener{l},
	})
	if !strings.Contains(fmt.Sprint(err), "xebec store follow") {
		t.Error(err)
	}
}
