//go:build linux && !client

package phase

import (
	"fmt"
	"time"

	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
)

// CertifyMaster issues a master's certificates from the CAs in its own directory.
func (c Cluster) CertifyMaster(h host.Host) error {
	m := certs.Master{
		Name: h.Name(), Address: h.Addresses()[0], SecondaryAddress: h.Addresses()[1], SANs: c.SANs, APIAddress: c.APIAddress,
		ServiceRange: c.ServiceRanges[0], ClusterDomain: c.Domain, Lifetime: c.CertificateLifetime,
	}
	if err := m.Ensure(h.CertDir(host.Master), time.Now()); err != nil {
		return fmt.Errorf("%s: %w", h.Name(), err)
	}
	return nil
}

// CertifyNode issues a node's certificates from the CA in caDir.
func (c Cluster) CertifyNode(h host.Host, caDir string) error {
	n := certs.Node{Name: h.Name(), Address: h.Addresses()[0], Lifetime: c.CertificateLifetime}
	if err := n.Ensure(h.CertDir(host.Node), caDir, time.Now()); err != nil {
		return fmt.Errorf("%s: %w", h.Name(), err)
	}
	return nil
}
