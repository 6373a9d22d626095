package standalone

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/types"
	"gopkg.in/natefinch/lumberjack.v2"

	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/tlsfiles"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/testing/porttest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
	"github.com/xebec-io/xebec/internal/wait"
)

const patience = 2 * time.Minute

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func urls(list ...string) types.URLs { return types.MustNewURLs(list) }

// newConfig describes a single member that logs to a file.
func newConfig(t *testing.T, scheme string) Config {
	dir, peer, client := t.TempDir(), scheme+"://"+porttest.Reserve(t), scheme+"://"+porttest.Reserve(t)
	return Config{
		Member: etcd.Config{
			Name: "a", DataDir: filepath.Join(dir, "data"), InitialCluster: "a=" + peer, PeerURLs: []string{peer}, ClientURLs: []string{client},
		},
		Listen: Listen{Peer: urls(peer), Client: urls(client)},
		Log:    Log{Outputs: []string{filepath.Join(dir, "log")}},
	}
}

// start runs a member until the test ends, and returns when it is ready.
func start(t *testing.T, c Config) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- Run(ctx, c) }()
	t.Cleanup(func() {
		cancel()
		noError(t, <-ended)
	})
	awaitLog(t, c, "ready to serve client requests")
}

func awaitLog(t *testing.T, c Config, want string) {
	t.Helper()
	noError(t, wait.Until(t.Context(), patience, func(context.Context) error {
		log, err := os.ReadFile(c.Log.Outputs[0])
		if err == nil && !strings.Contains(string(log), want) {
			return fmt.Errorf("no %q in the log:\n%s", want, log)
		}
		return err
	}))
}

// newIssuer returns a function that writes the files of a certificate for a name and an address.
func newIssuer(t *testing.T) func(name, ip string) tlsfiles.Files {
	dir := t.TempDir()
	authority, err := pki.NewAuthority("test", time.Now())
	noError(t, err)
	noError(t, authority.Write(dir, "ca"))
	return func(name, ip string) tlsfiles.Files {
		pair, err := authority.Issue(pki.Subject{User: name, IPs: []net.IP{net.ParseIP(ip)}}, time.Now())
		noError(t, err)
		noError(t, pair.Write(dir, name))
		path := filepath.Join(dir, name)
		return tlsfiles.Files{Cert: path + ".crt", Key: path + ".key", Authority: filepath.Join(dir, "ca.crt")}
	}
}

func get(url string, config *tls.Config) (string, error) {
	client := http.Client{Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}, Timeout: patience}
	resp, err := client.Get(url)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return string(body), err
}

func TestCertificateRestrictions(t *testing.T) {
	c, issue := newConfig(t, "https"), newIssuer(t)
	c.Listen.Metrics = urls("https://" + porttest.Reserve(t))
	server := issue("server", "127.0.0.1")
	server.VerifyAddress = true
	c.TLS.Client, c.TLS.Peer = server, server
	c.TLS.Client.AllowedNames = []string{"app", "elsewhere"}
	start(t, c)

	app, stranger, elsewhere := issue("app", "127.0.0.1"), issue("stranger", "127.0.0.1"), issue("elsewhere", "127.0.0.2")
	for _, tc := range []struct {
		port   types.URLs
		files  tlsfiles.Files
		reason string // in the log; "": accepted
	}{
		{c.Listen.Client, app, ""},
		{c.Listen.Client, elsewhere, ""},
		{c.Listen.Client, stranger, `CN=stranger\" has none of the allowed names`},
		{c.Listen.Metrics, app, ""},
		{c.Listen.Metrics, elsewhere, "its certificate is for [127.0.0.2]"},
		{c.Listen.Peer, stranger, ""},
		{c.Listen.Peer, issue("moved", "127.0.0.3"), "its certificate is for [127.0.0.3]"},
	} {
		config, err := tc.files.Client()
		noError(t, err)
		if _, err := get(tc.port.String()+"/version", config); (err == nil) != (tc.reason == "") {
			t.Fatalf("%s on %s: %v", tc.files.Cert, tc.port, err)
		}
		awaitLog(t, c, tc.reason)
	}
}

// A unit with Type=notify waits for READY=1.
func TestSystemdNotification(t *testing.T) {
	address := fmt.Sprintf("@xebec-test-%d-%d", os.Getpid(), time.Now().UnixNano())
	socket, err := net.ListenPacket("unixgram", address)
	noError(t, err)
	t.Cleanup(func() { socket.Close() })
	t.Setenv("NOTIFY_SOCKET", address)
	start(t, newConfig(t, "http"))
	noError(t, socket.SetReadDeadline(time.Now().Add(patience)))
	message := make([]byte, 100)
	if n, _, err := socket.ReadFrom(message); string(message[:n]) != "READY=1" {
		t.Errorf("systemd received %q, %v", message[:n], err)
	}
}

// While a cluster migrates to TLS, a member listens both with and without TLS, and logs the
// consequences.
func TestMixedListeners(t *testing.T) {
	c, files := newConfig(t, "http"), newIssuer(t)("server", "127.0.0.1")
	c.TLS.Client, c.TLS.Peer = files, files
	c.Listen.Peer = urls(c.Listen.Peer.String(), "https://"+porttest.Reserve(t))
	c.Listen.Client = urls(c.Listen.Client.String(), "https://"+c.Listen.Client[0].Host)
	start(t, c)
	config, err := files.Client()
	noError(t, err)
	for _, u := range append(c.Listen.Peer.StringSlice(), c.Listen.Client.StringSlice()...) {
		if body, err := get(u+"/version", config); !strings.Contains(body, "etcdserver") {
			t.Errorf("%s: %q, %v", u, body, err)
		}
	}
	awaitLog(t, c, "accepts connections without a certificate")
}

func TestStartupErrors(t *testing.T) {
	for want, change := range map[string]func(*Config){
		"--log-outputs":                 func(c *Config) { c.Log.Outputs = []string{c.Member.DataDir + "/missing/log"} },
		"--listen-client-urls: https":   func(c *Config) { c.Listen.Client[0].Scheme = "https" },
		"--listen-metrics-urls: listen": func(c *Config) { c.Listen.Metrics = c.Listen.Client },
		"for metrics secure url":        func(c *Config) { c.Listen.Metrics = urls("https://127.0.0.1:0") },
		"peer TLS":                      func(c *Config) { c.Listen.Peer[0].Scheme, c.TLS.Peer.Authority = "https", "missing" },
		"use two ports": func(c *Config) {
			c.TLS.AutoPeer, c.TLS.AutoValidity = true, time.Hour
			c.Listen.Peer = urls(c.Listen.Peer.String(), "https://"+c.Listen.Peer[0].Host)
		},
	} {
		c := newConfig(t, "http")
		change(&c)
		if err := Run(t.Context(), c); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
		for _, u := range []string{c.Listen.Peer[0].Host, c.Listen.Client[0].Host} {
			porttest.ListenAt(t, u).Close() // fails if Run has left it open
		}
	}
}

func TestLogRotation(t *testing.T) {
	dir := t.TempDir()
	config := Log{Outputs: []string{filepath.Join(dir, "log")}, Rotation: &lumberjack.Logger{MaxSize: 1}}
	log, output, err := config.open()
	noError(t, err)
	for range 3 {
		log.Warn(strings.Repeat("x", 400<<10))
	}
	noError(t, output.Close())
	text, err := os.ReadFile(config.Outputs[0])
	noError(t, err)
	if names, _ := os.ReadDir(dir); len(names) != 2 || !strings.HasPrefix(string(text), `{"ts":"`) || !strings.Contains(string(text), `"level":"warn"`) {
		t.Errorf("files %v; the log begins with %.80s", names, text)
	}
}

func TestReplacedCertificatesAndCA(t *testing.T) {
	a, b := newConfig(t, "https"), newConfig(t, "https")
	old, next := newIssuer(t)("member", "127.0.0.1"), newIssuer(t)("member", "127.0.0.1")
	a.TLS, b.TLS = TLS{Client: old, Peer: old}, TLS{Client: next, Peer: next}
	a.TLS.Peer.VerifyAddress = true
	start(t, a)
	pair, err := tls.LoadX509KeyPair(old.Cert, old.Key)
	noError(t, err)
	for from, to := range map[string]string{next.Cert: old.Cert, next.Key: old.Key, next.Authority: old.Authority} {
		noError(t, os.Remove(to))
		noError(t, os.Link(from, to))
	}
	// A member that knows only the new CA joins, which takes connections in both directions.
	b.Member.Name, b.Member.InitialCluster, b.Member.JoinURLs = "b", "", a.Member.PeerURLs
	start(t, b)
	client, err := next.Client()
	noError(t, err)
	for _, url := range []string{a.Member.ClientURLs[0], a.Member.PeerURLs[0]} {
		waittest.Until(t, url, func() error { _, err := get(url+"/version", client); return err })
		if _, err := get(url+"/version", &tls.Config{RootCAs: client.RootCAs, Certificates: []tls.Certificate{pair}}); err == nil {
			t.Errorf("%s still trusts the old CA", url)
		}
	}
}
