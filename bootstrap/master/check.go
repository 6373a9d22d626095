package master

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/xebec-io/xebec/apiserver/audit"
	"github.com/xebec-io/xebec/apiserver/encryption"
	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/proxy"
)

// Check returns the errors that Run would find in the settings and in the files that they name. It
// changes nothing, and skips the files in CertDir, which may not have been created yet.
func (c Config) Check() error {
	errs := []error{c.checkValues(), c.certificateSpec().Validate()}
	note := func(_ any, err error) { errs = append(errs, err) }
	named := func(file string) bool { return file != "" && filepath.Dir(file) != filepath.Clean(c.CertDir) }
	m := &master{Config: c}
	note(m.authenticator(nil, nil))
	for _, files := range c.overrides() {
		if named(files[0]) && named(files[1]) {
			note(pki.NewReloader(files[0], files[1]))
		}
	}
	for _, file := range []string{c.Files.ClientCA, c.Files.KubeletCA, c.Files.ProxyCA} {
		if named(file) {
			note(pki.OpenBundle(file))
		}
	}
	if _, err := pki.ReadAuthority(c.CertDir, certs.ServiceAccount); err == nil || named(c.Files.AccountKey) {
		note(m.issuer())
	}
	if named(c.EncryptionFile) {
		text, err := os.ReadFile(c.EncryptionFile)
		if err = cmp.Or(err, encryption.Check(text)); err != nil {
			errs = append(errs, fmt.Errorf("--encryption-provider-config: %w", err))
		}
	}
	if a := c.Audit; a.HasPolicy() {
		if a.Log.Path != "" {
			a.Log.Path = "-" // creates no file
		}
		a.Logger, a.Metrics = slog.New(slog.DiscardHandler), prometheus.NewRegistry()
		note(audit.New(a, nil))
	}
	return errors.Join(errs...)
}

func (c Config) checkValues() error {
	proxyErr := proxy.Config{Mode: c.ProxyMode, Scheduler: c.IPVSScheduler}.Validate()
	return errors.Join(c.checkControllers(), c.checkAPIAddress(), c.checkNetwork(), proxyErr)
}
