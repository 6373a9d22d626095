//go:build differential

package differential

import (
	"cmp"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/xebec-io/xebec/internal/testing/porttest"
	"github.com/xebec-io/xebec/test/program"
)

const token = "of-the-administrator"

// referenceAnswers queries the reference server, unless its responses to this exact corpus are
// cached.
func referenceAnswers(t *testing.T, cases []Case) (answers map[string]*Answer) {
	t.Helper()
	file := filepath.Join(cmp.Or(*keep, t.TempDir()), fmt.Sprintf("answers-%.8x.json", sha256.Sum256([]byte(text(cases)))))
	data, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(data, &answers)
	} else if answers, err = startReference(t, *reference).Ask(t.Context(), cases); err == nil {
		err = os.WriteFile(file, []byte(text(answers)), 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
	return answers
}

// startReference runs a stock kube-apiserver, on a store of ours, until the test ends.
func startReference(t *testing.T, reference string) *Server {
	t.Helper()
	dir := t.TempDir()
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	accounts, tokens := filepath.Join(dir, "accounts.key"), filepath.Join(dir, "tokens.csv")
	for path, content := range map[string][]byte{
		accounts: pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}),
		tokens:   []byte(token + ",admin,admin,system:masters\n"),
	} {
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	peer, client, address := porttest.Reserve(t), porttest.Reserve(t), porttest.Reserve(t)
	run(t, program.Xebec(t), "store", "--name", "m", "--data-dir", filepath.Join(dir, "store"), "--initial-cluster", "m=http://"+peer,
		"--listen-peer-urls", "http://"+peer, "--initial-advertise-peer-urls", "http://"+peer, "--listen-client-urls", "http://"+client, "--advertise-client-urls", "http://"+client)
	host, port, _ := net.SplitHostPort(address)
	run(t, reference, "--etcd-servers=http://"+client, "--bind-address="+host, "--secure-port="+port, "--cert-dir="+dir, "--endpoint-reconciler-type=none",
		"--service-account-issuer=https://kubernetes.default.svc", "--service-account-key-file="+accounts, "--service-account-signing-key-file="+accounts,
		"--token-auth-file="+tokens, "--authorization-mode=Node,RBAC", "--enable-admission-plugins=NodeRestriction",
		"--allow-privileged", "--service-cluster-ip-range=10.96.0.0/16")
	s := &Server{URL: "https://" + address, Client: &http.Client{Transport: bearer{&http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}}}
	for begin := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		resp, err := s.Client.Get(s.URL + "/readyz")
		if err == nil {
			resp.Body.Close()
			if resp.StatusCode == http.StatusOK {
				return s
			}
		}
		if time.Since(begin) > 5*time.Minute {
			t.Fatalf("the kube-apiserver is not ready: %v", err)
		}
	}
}

// bearer authenticates requests with a bearer token.
type bearer struct{ http.RoundTripper }

func (b bearer) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+token)
	return b.RoundTripper.RoundTrip(r)
}

// run starts a program that lives as long as the test. Its output is shown if the test fails.
func run(t *testing.T, name string, args ...string) {
	t.Helper()
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(name, args...)
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
		log.Close()
		if t.Failed() {
			text, _ := os.ReadFile(log.Name())
			fmt.Fprintf(t.Output(), "the last words of %s:\n%s\n", filepath.Base(name), text[max(len(text)-8<<10, 0):])
		}
	})
}
