package certs

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

func TestRenewKeepsNamesAndSkips(t *testing.T) {
	dir, m := newMasterDir(t), testMaster
	before := snapshot(t, dir)
	m.SANs = []string{"new.example.com"}
	must(t, m.Renew(dir, []string{KubeletClient}, start.Add(2*time.Hour)))
	if got, want := changed(t, dir, before), "apiserver.crt front-proxy-client.crt store.crt"; got != want {
		t.Errorf("changed %q, want %q", got, want)
	}
	c := read(t, dir, APIServer)
	must(t, c.VerifyHostname("new.example.com"), c.VerifyHostname("192.0.2.1"))
}

func TestRenewRemovesFormerAddresses(t *testing.T) {
	dir, m := newMasterDir(t), testMaster
	m.Address, m.FormerAddresses = netip.MustParseAddr("192.0.2.77"), []netip.Addr{m.Address}
	must(t, m.Renew(dir, nil, start))
	for _, name := range []string{APIServer, Store} {
		if c := read(t, dir, name); c.VerifyHostname("192.0.2.77") != nil || c.VerifyHostname(testMaster.Address.String()) == nil {
			t.Errorf("%s has the addresses %s", name, c.IPAddresses)
		}
	}
}

// A master of the first release has only the key of the cluster's CA.
func TestRenewWithoutACAKey(t *testing.T) {
	dir := newMasterDir(t)
	must(t, os.Remove(filepath.Join(dir, "store-ca.key")), testMaster.Renew(dir, nil, start))
	before := snapshot(t, dir)
	if err := testMaster.Renew(dir, nil, start.Add(40*time.Minute)); err == nil || !strings.Contains(err.Error(), "store-ca.key") {
		t.Errorf("got %v, want an error that names the key", err)
	}
	if got, want := changed(t, dir, before), "apiserver.crt front-proxy-client.crt kubelet-client.crt"; got != want {
		t.Errorf("changed %q, want %q", got, want)
	}
	if got := fmt.Sprint(MissingCAKeys(dir)); got != "[store-ca.key]" {
		t.Errorf("missing keys: %s", got)
	}
}

func TestRenewKubeconfigChangesOnlyOurCertificate(t *testing.T) {
	dir, file := newMasterDir(t), filepath.Join(t.TempDir(), "config")
	render := func(ours, theirs []byte) string {
		return fmt.Sprintf("# a comment\nusers:\n- {name: ours, user: {client-certificate-data: %s}}\n- {name: theirs, user: {client-certificate-data: %s}}\n",
			base64.StdEncoding.EncodeToString(ours), base64.StdEncoding.EncodeToString(theirs))
	}
	ours, theirs := []byte(snapshot(t, dir)["admin.crt"]), []byte(snapshot(t, newMasterDir(t))["admin.crt"])
	must(t, os.WriteFile(file, []byte(render(ours, theirs)), 0o600), RenewKubeconfig(file, dir, time.Hour, start.Add(time.Hour)))

	config, err := clientcmd.LoadFromFile(file)
	must(t, err)
	renewed := config.AuthInfos["ours"].ClientCertificateData
	c, err := pki.ParseCertificate(renewed)
	must(t, err)
	if !c.NotAfter.Equal(start.Add(2*time.Hour)) || !pki.HasKey(c, read(t, dir, Admin).PublicKey) {
		t.Errorf("the certificate expires at %s, or has another key", c.NotAfter)
	}
	if got := snapshot(t, filepath.Dir(file))["config"]; got != render(renewed, theirs) {
		t.Errorf("more than the certificate changed:\n%s", got)
	}
}

func TestKeeperReportsFailureAndRecovery(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		dir, registry := t.TempDir(), prometheus.NewRegistry()
		must(t, CreateCAs(dir, time.Now()), testMaster.Ensure(dir, time.Now()))
		own, err := pki.NewReloader(filepath.Join(dir, "store.crt"), filepath.Join(dir, "store.key"))
		must(t, err)
		var problem error
		keeper := NewKeeper(KeeperConfig{
			Renew: func(context.Context) error { return testMaster.Renew(dir, nil, time.Now()) },
			InUse: map[string]*pki.Reloader{Store: own}, Report: func(_ context.Context, err error) { problem = err },
			Logger: slog.New(slog.DiscardHandler), Registerer: registry,
		})
		key := filepath.Join(dir, "store-ca.key")
		must(t, os.Rename(key, key+".away"))
		time.Sleep(40 * time.Minute)
		if keeper.check(t.Context()); problem == nil {
			t.Fatal("a failed renewal was not reported")
		}
		must(t, os.Rename(key+".away", key))
		time.Sleep(time.Minute)
		keeper.check(t.Context())
		families, err := registry.Gather()
		must(t, errors.Join(problem, err))
		expiry, failures := families[0].Metric[0].Gauge.GetValue(), families[1].Metric[0].Counter.GetValue()
		if want := time.Now().Add(time.Hour).Unix(); int64(expiry) != want || failures != 1 {
			t.Errorf("expiry %f, failures %f, want %d and 1", expiry, failures, want)
		}
	})
}

// `xebec up --certificate-lifetime` replaces the certificates of hosts that are running.
func TestKeeperNoticesAShorterCertificate(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		dir, short := t.TempDir(), testMaster
		short.Lifetime = 20 * time.Second
		must(t, CreateCAs(dir, time.Now()), testMaster.Ensure(dir, time.Now()))
		own, err := pki.NewReloader(filepath.Join(dir, "store.crt"), filepath.Join(dir, "store.key"))
		must(t, err)
		go NewKeeper(KeeperConfig{
			Renew: func(context.Context) error { return testMaster.Renew(dir, nil, time.Now()) },
			InUse: map[string]*pki.Reloader{Store: own}, Report: func(context.Context, error) {},
			Logger: slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry(),
		}).Run(t.Context())
		synctest.Wait()
		must(t, short.Ensure(dir, time.Now()))
		time.Sleep(short.Lifetime)
		if expires := own.Current().Leaf.NotAfter; !expires.After(time.Now()) {
			t.Errorf("the certificate expired at %s", expires)
		}
	})
}
