package certs

import (
	"crypto/x509"
	"errors"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

var (
	start      = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	testMaster = Master{
		Name: "m1", Address: netip.MustParseAddr("10.0.0.1"), SANs: []string{"API.example.com", "192.0.2.1"},
		ServiceRange: netip.MustParsePrefix("10.96.0.0/16"), Lifetime: time.Hour,
	}
	testNode = Node{Name: "n1", Address: netip.MustParseAddr("10.0.0.2"), Lifetime: time.Hour}
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func newMasterDir(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	must(t, CreateCAs(dir, start), testMaster.Ensure(dir, start), EnsureAdmin(dir, time.Hour, start))
	return dir
}

func read(t *testing.T, dir, name string) *x509.Certificate {
	t.Helper()
	pair, err := pki.ReadTLS(dir, name)
	must(t, err)
	return pair.Leaf
}

func snapshot(t *testing.T, dir string) map[string]string {
	t.Helper()
	entries, err := os.ReadDir(dir)
	must(t, err)
	files := map[string]string{}
	for _, e := range entries {
		text, err := os.ReadFile(filepath.Join(dir, e.Name()))
		must(t, err)
		files[e.Name()] = string(text)
	}
	return files
}

// changed returns the names of the files that are new or different since a snapshot.
func changed(t *testing.T, dir string, before map[string]string) string {
	t.Helper()
	after := snapshot(t, dir)
	maps.DeleteFunc(after, func(name, text string) bool { return before[name] == text })
	return strings.Join(slices.Sorted(maps.Keys(after)), " ")
}

const masterLeaves = "apiserver.crt front-proxy-client.crt kubelet-client.crt store.crt"

func TestEnsureReissuesOnlyWhatIsWrong(t *testing.T) {
	for _, tc := range []struct {
		name    string
		after   time.Duration
		change  func(m *Master)
		remove  string
		corrupt string
		want    string
	}{
		{name: "nothing to do", after: 29 * time.Minute},
		{name: "due", after: 30 * time.Minute, want: masterLeaves},
		{name: "expired", after: 2 * time.Hour, want: masterLeaves},
		{name: "clock set back", after: -time.Hour, want: masterLeaves},
		{name: "shorter lifetime", change: func(m *Master) { m.Lifetime = time.Minute }, want: masterLeaves},
		{name: "longer lifetime", change: func(m *Master) { m.Lifetime = 0 }},
		{name: "SAN removed", change: func(m *Master) { m.SANs = nil }, want: "apiserver.crt"},
		{name: "renamed", change: func(m *Master) { m.Name = "m2" }, want: "apiserver.crt store.crt"},
		{name: "killed between key and certificate", remove: "store.crt", want: "store.crt"},
		{name: "key lost", remove: "store.key", want: "store.crt store.key"},
		{name: "certificate damaged", corrupt: "store.crt", want: "store.crt"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			dir, m := newMasterDir(t), testMaster
			before := snapshot(t, dir)
			switch {
			case tc.change != nil:
				tc.change(&m)
			case tc.remove != "":
				must(t, os.Remove(filepath.Join(dir, tc.remove)))
			case tc.corrupt != "":
				must(t, os.WriteFile(filepath.Join(dir, tc.corrupt), []byte("garbage"), 0o644))
			}
			must(t, CreateCAs(dir, start), m.Ensure(dir, start.Add(tc.after)))
			if got := changed(t, dir, before); got != tc.want {
				t.Errorf("changed %q, want %q", got, tc.want)
			}
			read(t, dir, Store) // matches its key
		})
	}
}

func TestOnlyTheAPIServerHasItsNames(t *testing.T) {
	caDir, dir := newMasterDir(t), t.TempDir()
	n := testNode
	n.Name = "kubernetes"
	must(t, n.Ensure(dir, caDir, start))
	for _, name := range []string{
		"kubernetes", "kubernetes.default.svc.cluster.local", "localhost", "127.0.0.1", "10.96.0.1", "api.example.com", "192.0.2.1",
	} {
		if err := read(t, caDir, APIServer).VerifyHostname(name); err != nil {
			t.Error(err)
		}
		if read(t, dir, Kubelet).VerifyHostname(name) == nil {
			t.Errorf("the kubelet's certificate is valid for %s", name)
		}
	}
	if got, want := changed(t, dir, nil), "ca.crt kubelet.crt kubelet.key proxy.crt proxy.key"; got != want {
		t.Errorf("the node holds %s, want %s", got, want)
	}
}

func TestEnsureKeepsTheSharedProxyUser(t *testing.T) {
	caDir, dir := newMasterDir(t), t.TempDir()
	ca, err := pki.ReadAuthority(caDir, ClusterCA)
	must(t, err)
	old, err := ca.Issue(pki.Subject{User: identity.SharedProxy}, start)
	must(t, err, old.Write(dir, Proxy), testNode.Ensure(dir, caDir, start))
	if got := read(t, dir, Proxy).Subject.CommonName; got != identity.SharedProxy {
		t.Errorf("proxy user is %s, which masters of an older release reject", got)
	}
}

func TestCAWithoutKeyIsNotReplaced(t *testing.T) {
	dir := newMasterDir(t)
	must(t, os.Remove(filepath.Join(dir, "ca.key")))
	before := snapshot(t, dir)
	if err := CreateCAs(dir, start); err == nil || !strings.Contains(err.Error(), "ca.key") {
		t.Errorf("got %v, want an error that names ca.key", err)
	}
	if got := changed(t, dir, before); got != "" {
		t.Errorf("changed %s", got)
	}
}

func TestCopyCAsAndList(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new")
	must(t, CopyCAs(newMasterDir(t), dir), testMaster.Ensure(dir, start))
	must(t, os.WriteFile(filepath.Join(dir, "kubelet-client.crt"), nil, 0o644))
	list, err := List(dir)
	if err == nil || !strings.Contains(err.Error(), "kubelet-client.crt") {
		t.Errorf("got %v, want an error that names the damaged file", err)
	}
	var names []string
	for _, c := range list {
		names = append(names, c.Name)
	}
	if got, want := strings.Join(names, " "), "ca store-ca front-proxy-ca apiserver front-proxy-client store"; got != want {
		t.Fatalf("listed %s, want %s", got, want)
	}
	if c := list[3]; !c.RenewAt.Equal(start.Add(30*time.Minute)) || !c.Expires.Equal(start.Add(time.Hour)) {
		t.Errorf("got %+v", c)
	}
}

func TestValidate(t *testing.T) {
	address := netip.MustParseAddr
	for want, err := range map[string]error{
		"without scheme or port": Master{Name: "m", Address: address("10.0.0.1"), SANs: []string{"a:6443"}}.Validate(),
		"--cluster-domain":       Master{Name: "m", Address: address("10.0.0.1"), ClusterDomain: "a b"}.Validate(),
		"at least 10s":           Master{Name: "m", Address: address("10.0.0.1"), Lifetime: -time.Hour}.Validate(),
		"lower-case":             Node{Name: "Node", Address: address("10.0.0.1")}.Validate(),
		"127.0.0.1 is invalid":   Node{Name: "n", Address: address("127.0.0.1")}.Validate(),
		"10.96.0.1 is invalid":   Node{Name: "n", Address: address("::ffff:10.96.0.1")}.Validate(),
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
