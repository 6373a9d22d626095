package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/testing/porttest"
)

// testMaster is an `xebec server` process, and an administrator's client for it.
type testMaster struct {
	address string
	client  *http.Client
}

// startMaster runs a master until the test ends. It does not wait for it to be ready.
func startMaster(t *testing.T, local *bootstrap.Local, flags ...string) testMaster {
	t.Helper()
	var ports [3]string
	for i := range ports {
		_, ports[i], _ = strings.Cut(porttest.Reserve(t), ":")
	}
	c := exec.CommandContext(t.Context(), os.Args[0], append([]string{
		"server", "--name=m", "--data-dir=" + t.TempDir(), "--cert-dir=" + local.CertDir, "--advertise-address=127.0.0.1", "--bind-address=127.0.0.1",
		"--secure-port=" + ports[0], "--client-port=" + ports[1], "--peer-port=" + ports[2], "--initial-cluster=m=https://127.0.0.1:" + ports[2],
		"--disable-controllers", "--disable-scheduler",
	}, flags...)...)
	c.Env, c.Stderr = []string{asProgram + "=1"}, t.Output()
	must(t, c.Start())
	t.Cleanup(func() { c.Wait() }) // the context has killed it

	m := testMaster{address: "127.0.0.1:" + ports[0]}
	kubeconfig, err := local.Kubeconfig("https://"+m.address, pki.Subject{User: "admin", Groups: []string{authn.Masters}})
	must(t, err)
	config, err := clientcmd.NewDefaultClientConfig(*kubeconfig, nil).ClientConfig()
	must(t, err)
	m.client, err = rest.HTTPClientFor(config)
	must(t, err)
	return m
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// request returns the protocol, status and content type of a response, and the first line of its
// body, which for a watch is the first event.
func (m testMaster) request(ctx context.Context, method, path, body string) (string, error) {
	r, err := http.NewRequestWithContext(ctx, method, "https://"+m.address+path, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	r.Header.Set("User-Agent", "test")
	response, err := m.client.Do(r)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	line, err := bufio.NewReader(response.Body).ReadString('\n')
	if err != nil && err != io.EOF {
		return "", err
	}
	return fmt.Sprintln(response.Proto, response.Status, response.Header.Get("Content-Type"), volatile.ReplaceAllString(line, "")), nil
}

var volatile = regexp.MustCompile(`"(uid|resourceVersion|creationTimestamp|time)":"[^"]*"`)

// settings returns the server's first SETTINGS frame, by which the two HTTP/2 servers differ.
func (m testMaster) settings(t *testing.T) (settings []http2.Setting) {
	conn, err := tls.Dial("tcp", m.address, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{http2.NextProtoTLS}})
	must(t, err)
	defer conn.Close()
	_, err = io.WriteString(conn, http2.ClientPreface)
	must(t, err)
	framer := http2.NewFramer(conn, conn)
	must(t, framer.WriteSettings())
	frame, err := framer.ReadFrame()
	must(t, err)
	must(t, frame.(*http2.SettingsFrame).ForeachSetting(func(s http2.Setting) error {
		settings = append(settings, s)
		return nil
	}))
	return settings
}

func TestNetHTTPServesTheSame(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	local, err := bootstrap.NewLocal(ctx, t.TempDir())
	must(t, err)
	// The masters also get their PEM files as Windows Notepad saves them.
	var flags []string
	for flag, name := range map[string]string{
		"client-ca-file": "ca.crt", "tls-cert-file": "apiserver.crt", "tls-private-key-file": "apiserver.key", "service-account-signing-key-file": "service-account.key",
	} {
		text, err := os.ReadFile(filepath.Join(local.CertDir, name))
		must(t, err)
		path := filepath.Join(t.TempDir(), name)
		must(t, os.WriteFile(path, []byte("\ufeff"+strings.ReplaceAll(string(text), "\n", "\r\n")), 0o600))
		flags = append(flags, "--"+flag+"="+path)
	}
	builtIn, fallback := startMaster(t, local, flags...), startMaster(t, local, append(flags, "--net-http")...)
	for _, m := range []testMaster{builtIn, fallback} {
		must(t, wait.PollUntilContextCancel(ctx, 50*time.Millisecond, true, func(ctx context.Context) (bool, error) {
			got, _ := m.request(ctx, "GET", "/api/v1/namespaces/default?resourceVersion=0", "") // fails until the port is open
			return strings.HasPrefix(got, "HTTP/2.0 200"), nil
		}))
	}
	if a, b := builtIn.settings(t), fallback.settings(t); slices.Equal(a, b) {
		t.Errorf("--net-http has no effect: both servers send the settings %v", a)
	}

	const path = "/api/v1/namespaces/default/configmaps"
	large := fmt.Sprintf(`{"metadata":{"name":"m"},"data":{"a":%q}}`, strings.Repeat("x", 500<<10)) // needs flow control
	for _, r := range []struct{ method, path, body, status string }{
		{"POST", path, large, "201"},
		{"POST", path, large, "409"},
		{"POST", path, "{", "400"},
		{"GET", path + "/m", "", "200"},
		{"GET", path + "?watch=true", "", "200"},
		{"HEAD", "/version", "", "200"},
		{"DELETE", path + "/m", "", "200"},
		{"GET", path + "/m", "", "404"},
	} {
		got, err := builtIn.request(ctx, r.method, r.path, r.body)
		must(t, err)
		want, err := fallback.request(ctx, r.method, r.path, r.body)
		must(t, err)
		if got != want || !strings.HasPrefix(got, "HTTP/2.0 "+r.status) {
			t.Errorf("%s %s, want status %s:\nbuilt-in: %.400s\nnet/http: %.400s", r.method, r.path, r.status, got, want)
		}
	}
}
