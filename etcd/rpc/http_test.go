package rpc_test

import (
	"context"
	"crypto/tls"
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

	"github.com/gorilla/websocket"
	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/xebec-io/xebec/etcd/etcdtest"
	"github.com/xebec-io/xebec/etcd/rpc"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/testing/porttest"
	"github.com/xebec-io/xebec/internal/wait"
)

// mutualTLS returns the configurations of a server and its client, with a CA of their own.
func mutualTLS(t *testing.T, user string) (server, client *tls.Config) {
	t.Helper()
	authority, err := pki.NewAuthority("test", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	pair, err := authority.Issue(pki.Subject{User: user, IPs: []net.IP{net.IPv4(127, 0, 0, 1)}}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	cert, err := pair.TLS()
	if err != nil {
		t.Fatal(err)
	}
	certs := []tls.Certificate{cert}
	return &tls.Config{Certificates: certs, ClientCAs: authority.Pool(), ClientAuth: tls.RequireAndVerifyClientCert},
		&tls.Config{Certificates: certs, RootCAs: authority.Pool(), ServerName: "127.0.0.1"}
}

// servePorts runs a server until the test ends, and returns the address of each port.
func servePorts(t *testing.T, cfg rpc.Config, ports ...rpc.Port) []string {
	t.Helper()
	var addresses []string
	for _, port := range ports {
		port.Listener = porttest.Listen(t)
		cfg.Ports, addresses = append(cfg.Ports, port), append(addresses, port.Addr().String())
	}
	server, err := rpc.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- server.Run(ctx) }()
	t.Cleanup(func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return addresses
}

func roundTrip(t *testing.T, client *http.Client, method, url, body string) (*http.Response, string) {
	t.Helper()
	r, err := http.NewRequestWithContext(within(t), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	resp, err := client.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp, string(text)
}

// Every path of etcd's client port is served with every HTTP version that a client can negotiate.
func TestHTTPPaths(t *testing.T) {
	m := etcdtest.Start(t, 1, nil)[0]
	serverTLS, clientTLS := mutualTLS(t, "test")
	kinds := []rpc.Protocols{rpc.GRPC | rpc.HTTP, rpc.HTTP, rpc.Monitors}
	var ports []rpc.Port
	for _, serves := range kinds {
		ports = append(ports, rpc.Port{TLS: serverTLS, Serves: serves})
	}
	addresses := servePorts(t, rpc.Config{Member: m.Member, Profiling: true, Gatherer: prometheus.NewRegistry()}, ports...)
	var onlyHTTP2 http.Protocols
	onlyHTTP2.SetHTTP2(true)
	for _, c := range []struct {
		name      string
		transport http.RoundTripper
		version   int
	}{
		{"HTTP/1.1", &http.Transport{TLSClientConfig: clientTLS.Clone()}, 1},
		{"either", &http.Transport{TLSClientConfig: clientTLS.Clone(), ForceAttemptHTTP2: true}, 2},
		{"only HTTP/2", &http.Transport{TLSClientConfig: clientTLS.Clone(), Protocols: &onlyHTTP2}, 2},
	} {
		client := &http.Client{Transport: c.transport}
		for i, serves := range kinds {
			for _, tc := range []struct {
				method, path, body string
				code               int
				want               string
				monitors           bool
			}{
				// The first request has a body, which the switchboard reads ahead.
				{"POST", "/v3/kv/put", `{"key":"YQ==","value":"` + strings.Repeat("AAAA", 50_000) + `"}`, 200, `"revision"`, false},
				{"POST", "/v3beta/kv/range", `{"key":"YQ==","count_only":true}`, 200, `"count":"1"`, false},
				{"POST", "/v3/lease/keepalive", `{"ID":"1"}{"ID":"2"}`, 200, `"ID":"2"`, false},
				{"GET", "/v3/kv/range", "", 501, `{"code":12,"message":"Method Not Allowed"}`, false},
				{"GET", "/version", "", 200, `"etcdserver"`, false},
				{"GET", "/debug/vars", "", 200, `"memstats"`, false},
				{"GET", "/debug/pprof/goroutine?debug=1", "", 200, "goroutine profile", false},
				{"GET", "/metrics", "", 200, "", true},
				{"POST", "/metrics", "", 200, "", true},
				{"GET", "/health?serializable=true", "", 200, `"health":"true"`, true},
				{"GET", "/livez", "", 200, "ok", true},
				{"GET", "/readyz/non_learner", "", 200, "ok", true},
				{"TRACE", "/health", "", 405, "", true},
				{"GET", "/v2/keys", "", 404, "", true},
			} {
				if serves == rpc.Monitors && !tc.monitors {
					tc.code, tc.want, tc.body = 404, "", ""
				}
				resp, text := roundTrip(t, client, tc.method, "https://"+addresses[i]+tc.path, tc.body)
				if resp.StatusCode != tc.code || !strings.Contains(text, tc.want) || resp.ProtoMajor != c.version {
					t.Errorf("%s, port %d: %s %s: %s %s %.200s", c.name, i, tc.method, tc.path, resp.Proto, resp.Status, text)
				}
			}
		}
		client.CloseIdleConnections()
	}
}

// A proxy offers HTTP/1.1 as well as HTTP/2, and forwards gRPC calls. Its certificate still names
// the user.
func TestGRPCWithEitherALPN(t *testing.T) {
	m := etcdtest.Start(t, 1, cheap)[0]
	secure(t, m.Client(t))
	serverTLS, clientTLS := mutualTLS(t, "root")
	address := servePorts(t, rpc.Config{Member: m.Member, CommonNames: true}, rpc.Port{TLS: serverTLS})[0]
	for _, offer := range [][]string{{"h2"}, {"http/1.1", "h2"}} {
		clientTLS.NextProtos = offer
		conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(credentials.NewTLS(clientTLS)))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := pb.NewKVClient(conn).Range(within(t), &pb.RangeRequest{Key: []byte("a"), Serializable: true}); err != nil {
			t.Errorf("offering %v: %v", offer, err)
		}
		conn.Close()
	}
}

// etcdctl reports only a timeout, so operators look for the reason in the server's log.
func TestRejectedHandshakesAreLogged(t *testing.T) {
	m := etcdtest.Start(t, 1, nil)[0]
	file, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { file.Close() })
	serverTLS, good := mutualTLS(t, "test")
	_, other := mutualTLS(t, "test")
	address := servePorts(t, rpc.Config{Member: m.Member, Logger: slog.New(slog.NewTextHandler(file, nil))}, rpc.Port{TLS: serverTLS})[0]
	for reason, config := range map[string]*tls.Config{
		"unknown authority":                  {Certificates: other.Certificates, RootCAs: good.RootCAs},
		"remote error: tls: bad certificate": {Certificates: good.Certificates, RootCAs: other.RootCAs},
		"didn't provide a certificate":       {RootCAs: good.RootCAs},
		"does not look like a TLS handshake": nil,
	} {
		url := "https://" + address
		if config == nil {
			url = "http://" + address
		}
		if resp, err := (&http.Client{Transport: &http.Transport{TLSClientConfig: config}}).Get(url); err == nil {
			t.Errorf("%s: got %s", reason, resp.Status)
		}
		err := wait.Until(t.Context(), time.Minute, func(context.Context) error {
			log, err := os.ReadFile(file.Name())
			if err == nil && !strings.Contains(string(log), reason) {
				return fmt.Errorf("no %q in the log:\n%s", reason, log)
			}
			return err
		})
		if err != nil {
			t.Error(err)
		}
	}
}

// Prometheus scrapes by IP address, which is not in the list.
func TestMonitorsIgnoreAllowedHosts(t *testing.T) {
	m := etcdtest.Start(t, 1, nil)[0]
	address := servePorts(t, rpc.Config{Member: m.Member, Hosts: []string{"etcd.example.com"}}, rpc.Port{Serves: rpc.Monitors})[0]
	if resp, text := roundTrip(t, http.DefaultClient, "GET", "http://"+address+"/livez", ""); resp.StatusCode != http.StatusOK {
		t.Errorf("%s: %s", resp.Status, text)
	}
}

func TestGatewayWebSocket(t *testing.T) {
	m := etcdtest.Start(t, 1, cheap)[0]
	secure(t, m.Client(t))
	token, err := m.Login(within(t), "root", "root")
	if err != nil {
		t.Fatal(err)
	}
	url := "ws://" + servePorts(t, rpc.Config{Member: m.Member, Origins: []string{"http://a.test"}}, rpc.Port{})[0]
	open := func(path string, header http.Header, request string) *websocket.Conn {
		t.Helper()
		conn, _, err := new(websocket.Dialer).DialContext(within(t), url+path, header)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		conn.SetReadDeadline(time.Now().Add(2 * time.Minute))
		if err := conn.WriteMessage(websocket.TextMessage, []byte(request)); err != nil {
			t.Fatal(err)
		}
		return conn
	}
	expect := func(conn *websocket.Conn, want string) {
		t.Helper()
		if _, message, err := conn.ReadMessage(); !strings.Contains(string(message), want) {
			t.Fatalf("got %s, %v; want %s", message, err, want)
		}
	}
	const put = `{"key":"YQ==","value":"Yg=="}`
	watch := open("/v3/watch", http.Header{"Sec-Websocket-Protocol": {"Bearer, " + token}}, `{"create_request":{"key":"YQ=="}}`)
	expect(watch, `"created":true}`)
	expect(open("/v3/kv/put", nil, put), "user name is empty")
	expect(open("/v3beta/kv/put", http.Header{"Cookie": {"token=" + token}, "Origin": {"http://a.test"}}, put), `"revision"`)
	expect(watch, `"value":"Yg=="`)

	_, resp, err := new(websocket.Dialer).DialContext(within(t), url+"/v3/watch", http.Header{"Origin": {"http://b.test"}})
	if resp == nil || resp.StatusCode != http.StatusForbidden {
		t.Errorf("from another origin: %v, %v", resp, err)
	}
}
