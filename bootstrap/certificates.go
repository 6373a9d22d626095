package bootstrap

import (
	"context"
	"errors"
	"fmt"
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
		master := certs.Master{
			Name: m.name, Address: m.address, SANs: []string{c.gateway().address.String()},
			ServiceRange: ServiceRange, ClusterDomain: clusterDomain, Lifetime: c.CertificateLifetime,
		}
		if err := master.Ensure(m.certDir(), now); err != nil {
			return fmt.Errorf("%s: %w", m.name, err)
		}
	}
	for _, n := range c.nodes() {
		node := certs.Node{Name: n.name, Address: n.address, Lifetime: c.CertificateLifetime}
		if err := node.Ensure(n.certDir(), c.pkiDir(), now); err != nil {
			return fmt.Errorf("%s: %w", n.name, err)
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
	return slices.ContainsFunc(c.masters(), func(m host) bool {
		_, err := os.Stat(m.dataDir())
		return !errors.Is(err, fs.ErrNotExist)
	})
}
