package bootstrap

import (
	"context"
	"net/netip"
	"time"

	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/internal/pki"
)

// Local is what masters need that run as plain processes of this machine, without [Up]: those of benchmarks and tests.
type Local struct {
	CertDir string     // for their flag --cert-dir
	Address netip.Addr // for which the certificates are valid, as they are for 127.0.0.1

	authority *pki.Authority
}

// NewLocal makes the certificates and keys of a cluster in dir.
func NewLocal(ctx context.Context, dir string) (*Local, error) {
	c := Config{Dir: dir, Masters: 1, Subnet: Defaults().Subnet}
	if err := makeCertificates(ctx, c); err != nil {
		return nil, err
	}
	authority, err := pki.OpenAuthority(c.pkiDir(), "ca", time.Now())
	if err != nil {
		return nil, err
	}
	master := c.masters()[0]
	return &Local{CertDir: master.certDir(), Address: master.address, authority: authority}, nil
}

// Kubeconfig returns how a user reaches the master at a URL, with a new certificate.
func (l *Local) Kubeconfig(server string, user pki.Subject) (*api.Config, error) {
	pair, err := l.authority.Issue(user, time.Now())
	if err != nil {
		return nil, err
	}
	return newKubeconfig("local", server, l.authority.Cert, pair), nil
}
