package storeclient

import (
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

func TestConnectNamesTheCause(t *testing.T) {
	missing := "unix://" + filepath.Join(t.TempDir(), "missing")
	for _, user := range []string{"", "root"} {
		cfg := clientv3.Config{Endpoints: []string{missing}, Username: user, Password: user, DialTimeout: 2 * time.Second}
		_, err := Connect(t.Context(), cfg)
		if err == nil || !strings.Contains(err.Error(), "connect to "+missing) || !strings.Contains(err.Error(), "no such file") {
			t.Errorf("user %q: %v, want the endpoint and the dial error", user, err)
		}
	}
}

// A server without the health service rejects the probe, which still shows that it is up.
func TestOneRespondingEndpointIsEnough(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	go server.Serve(listener)
	defer server.Stop()

	endpoints := []string{"unix://" + filepath.Join(t.TempDir(), "missing"), listener.Addr().String()}
	client, err := Connect(t.Context(), clientv3.Config{Endpoints: endpoints, DialTimeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	client.Close()
}
