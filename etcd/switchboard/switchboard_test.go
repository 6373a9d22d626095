package switchboard

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/xebec-io/xebec/internal/pki"
)

// start runs a switchboard whose other server echoes the first bytes of each connection.
func start(t *testing.T, config *tls.Config, mixed bool) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	b := New([]net.Listener{l}, config)
	if mixed {
		b.AcceptPlain()
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- b.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("run: %v", err)
		}
	})
	web := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, r.Proto) })}
	go web.Serve(b.HTTP())
	t.Cleanup(func() { web.Close() })
	go func() {
		for {
			conn, err := b.Other().Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				io.CopyN(conn, conn, 6)
			}()
		}
	}()
	return l.Addr().String()
}

func TestBoard(t *testing.T) {
	authority, err := pki.NewAuthority("test", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	pair, err := authority.Issue(pki.Subject{User: "server", IPs: []net.IP{net.IPv4(127, 0, 0, 1)}}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	cert, err := pair.TLS()
	if err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		name           string
		server, client *tls.Config
		mixed          bool
	}{
		{"plain", nil, nil, false},
		{"TLS", &tls.Config{Certificates: []tls.Certificate{cert}}, &tls.Config{RootCAs: authority.Pool()}, false},
		{"plain or TLS, with TLS", &tls.Config{Certificates: []tls.Certificate{cert}}, &tls.Config{RootCAs: authority.Pool()}, true},
		{"plain or TLS, without", &tls.Config{Certificates: []tls.Certificate{cert}}, nil, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			address := start(t, tc.server, tc.mixed)
			url := "http://" + address
			if tc.client != nil {
				url = "https://" + address
			}
			client := &http.Client{Transport: &http.Transport{TLSClientConfig: tc.client, ForceAttemptHTTP2: true}}
			defer client.CloseIdleConnections()
			resp, err := client.Get(url)
			if err != nil {
				t.Fatal(err)
			}
			body, _ := io.ReadAll(resp.Body)
			resp.Body.Close()
			if string(body) != "HTTP/1.1" {
				t.Errorf("the web client got %q", body)
			}

			conn, err := net.Dial("tcp", address)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			if tc.client != nil {
				config := tc.client.Clone()
				config.ServerName, config.NextProtos = "127.0.0.1", []string{"h2"}
				conn = tls.Client(conn, config)
			}
			if _, err := io.WriteString(conn, "PRI * "); err != nil {
				t.Fatal(err)
			}
			if echo, err := io.ReadAll(conn); string(echo) != "PRI * " {
				t.Errorf("the other client got %q, %v", echo, err)
			}
		})
	}
}
