package up

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/xebec-io/xebec/bootstrap/internal/certs"
)

// makeCertificates gives every host the certificates that it needs and no others.
func makeCertificates(_ context.Context, c Config) error {
	now := time.Now()
	for _, m := range c.masters() { // What is lost here must not be created anew.
		if _, err := certs.ReadSecrets(c.pkiDir()); !errors.Is(err, fs.ErrNotExist) {
			break
		}
		if secrets, err := certs.ReadSecrets(m.certDir()); err == nil {
			if err := secrets.Write(c.pkiDir()); err != nil {
				return err
			}
		}
	}
	if c.hasRun() {
		if err := certs.CreateDecryptionKey(c.pkiDir(), now); err != nil {
			return err
		}
	}
	if err := certs.CreateCAs(c.pkiDir(), now); err != nil {
		return err
	}
	for _, m := range c.masters() {
		if err := certs.CopyCAs(c.pkiDir(), m.certDir()); err != nil {
			return err
		}
		if err := c.cluster().CertifyMaster(c.host(m)); err != nil {
			return err
		}
	}
	for _, n := range c.nodes() {
		if err := c.cluster().CertifyNode(c.host(n), c.pkiDir()); err != nil {
			return err
		}
	}
	return certs.EnsureAdmin(c.pkiDir(), c.CertificateLifetime, now)
}

// certificateFlags make a master renew what makeCertificates issued, including the credentials that
// this machine's commands and kubeconfigs use.
func (c Config) certificateFlags() []string {
	flags := []string{
		"--certificate-lifetime", c.CertificateLifetime.String(), "--tls-san", c.gateway().address.String(),
		"--admin-cert-dir", c.pkiDir(), "--admin-kubeconfig", AdminConfig(c.Dir),
	}
	if file, err := filepath.Abs(c.Kubeconfig); err == nil && c.Kubeconfig != "" {
		flags = append(flags, "--admin-kubeconfig", file)
	}
	return flags
}

// hasRun reports whether any master has been started before.
func (c Config) hasRun() bool {
	return slices.ContainsFunc(c.masters(), func(m sandbox) bool {
		_, err := os.Stat(m.dataDir())
		return !errors.Is(err, fs.ErrNotExist)
	})
}
