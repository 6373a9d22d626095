package master

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/bootstrap/internal/enroll"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/pki"
)

// fallbackCertificate names CertDir's serving certificate while --tls-cert-file is in use too.
const fallbackCertificate = "apiserver-fallback"

func (c Config) certificateSpec() certs.Master {
	return certs.Master{
		Name: c.Name, Address: c.Address, SecondaryAddress: c.SecondaryAddress, SANs: c.TLSSANs, APIAddress: c.APIAddress,
		ServiceRange: c.ServiceRange, ClusterDomain: c.ClusterDomain, Lifetime: c.CertificateLifetime,
	}
}

// overrides returns the certificate and key files that flags name, by the certificate they replace.
func (c Config) overrides() map[string][2]string {
	return map[string][2]string{
		certs.APIServer:        {c.Files.TLSCert, c.Files.TLSKey},
		certs.KubeletClient:    {c.Files.KubeletCert, c.Files.KubeletKey},
		certs.FrontProxyClient: {c.Files.ProxyCert, c.Files.ProxyKey},
	}
}

// openCertificates renews what is due or expired, and loads all that this master presents.
func (m *master) openCertificates(ctx context.Context) error {
	if err := m.certificateSpec().Validate(); err != nil {
		return err
	}
	if err := errors.Join(certs.CompleteWrite(m.CertDir), m.watchOldCredentials()); err != nil {
		return err
	}
	if missing := certs.MissingCAKeys(m.CertDir); len(missing) > 0 {
		m.Logger.Warn("this master cannot renew all its certificates: run `xebec up` again, or copy the CA keys here", "dir", m.CertDir, "missing", missing)
	}
	if err := m.repairCertificates(); err != nil {
		return err
	}
	_ = m.renewCertificates(ctx) // the keeper tries again at once, and reports a failure

	files := m.overrides()
	if m.Etcd == nil {
		files[certs.Store] = [2]string{}
	}
	m.certificates = map[string]*pki.Reloader{}
	for name, flags := range files {
		var err error
		if m.certificates[name], err = pki.NewReloader(m.file(flags[0], name+".crt"), m.file(flags[1], name+".key")); errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("%w; `xebec init` and `xebec join` set up a master with its certificates", err)
		} else if err != nil {
			return err
		}
	}
	if m.Files.TLSCert != "" {
		if own, err := pki.NewReloader(m.file("", certs.APIServer+".crt"), m.file("", certs.APIServer+".key")); err == nil { // it is optional
			m.certificates[fallbackCertificate] = own
		}
	}
	m.keeper = certs.NewKeeper(certs.KeeperConfig{
		Renew: m.renewCertificates, InUse: m.certificates, Report: component.Report, Logger: m.Logger, Registerer: m.metrics,
	})
	return nil
}

// repairCertificates creates what a real host has lost and can derive from its CAs. It fails only if
// the master must not start.
func (c Config) repairCertificates() error {
	h := host.OwnerOf(c.CertDir, host.Master)
	if h == nil {
		return nil
	}
	// The API server would start without this file, and store Secrets unencrypted.
	if _, err := os.Stat(c.file(c.EncryptionFile, EncryptionFile)); err != nil {
		return err
	}
	own, ownErr := c.certificateSpec().Repair(c.CertDir, c.namedByFlags(), time.Now())
	admin, adminErr := phase.RepairAdmin(h)
	if names := append(own, admin...); len(names) > 0 {
		c.Logger.Warn("certificates repaired", "names", names)
	}
	if err := errors.Join(ownErr, adminErr); err != nil {
		c.Logger.Warn("certificate repair failed", "err", err)
	}
	return nil
}

// withLostSecrets adds a CA or key that a real host has lost, and the remedy, to an error of Run.
func (c Config) withLostSecrets(err error) error {
	if err == nil || host.OwnerOf(c.CertDir, host.Master) == nil {
		return err
	}
	_, lost := certs.ReadSecrets(c.CertDir)
	return errors.Join(err, lost)
}

func (c Config) renewCertificates(context.Context) error {
	if _, err := os.Stat(c.file("", certs.ClusterCA+".crt")); err != nil {
		return nil // all files are named by flags
	}
	spec, now := c.certificateSpec(), time.Now()
	spec.FormerAddresses = c.formerAddresses()
	failed := errors.Join(
		spec.Renew(c.CertDir, c.namedByFlags(), now),
		certs.RenewAdmin(cmp.Or(c.AdminCertDir, c.CertDir), c.CertDir, c.CertificateLifetime, now),
	)
	for _, file := range c.AdminKubeconfigs {
		failed = errors.Join(failed, certs.RenewKubeconfig(file, c.CertDir, c.CertificateLifetime, now))
	}
	return failed
}

// replaceRevokedAdmin keeps root on this host from being locked out by a revocation.
func (m *master) replaceRevokedAdmin(ctx context.Context) error {
	var handled time.Time
	component.Loop{Name: "administrator's certificate", Logger: m.Logger, Resync: time.Second, Sync: func(ctx context.Context) error {
		revoked, err := enroll.AdministratorRevoked(ctx, m.api.SystemSecret)
		if err != nil || revoked.Equal(handled) {
			return err
		}
		if err = certs.ReplaceAdmin(cmp.Or(m.AdminCertDir, m.CertDir), m.CertDir, m.AdminKubeconfigs, m.CertificateLifetime, revoked); err == nil {
			handled = revoked
		}
		return err
	}}.Run(ctx)
	return nil
}

// namedByFlags returns the certificates in CertDir that a flag points to. They are the user's.
func (c Config) namedByFlags() []string {
	var flagged []os.FileInfo
	for _, files := range c.overrides() {
		if info, err := os.Stat(files[0]); err == nil {
			flagged = append(flagged, info)
		}
	}
	var names []string
	for _, name := range []string{certs.APIServer, certs.KubeletClient, certs.FrontProxyClient, certs.Store} {
		info, err := os.Stat(c.file("", name+".crt"))
		if err == nil && slices.ContainsFunc(flagged, func(f os.FileInfo) bool { return os.SameFile(f, info) }) {
			names = append(names, name)
		}
	}
	return names
}
