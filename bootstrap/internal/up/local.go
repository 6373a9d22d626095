package up

import (
	"context"
	"net/netip"
	"time"

	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/pki"
)

// Local holds the certificates for masters that run as plain processes on this machine, without
// [Up], as in benchmarks and tests.
type Local struct {
	CertDir string     // the value for --cert-dir
	Address netip.Addr // the certificates are valid for this address and for 127.0.0.1

	authority *pki.Authority
}

// NewLocal creates the certificates and keys of a cluster in dir.
func NewLocal(ctx context.Context, dir string) (*Local, error) {
	c := Config{Dir: dir, Masters: 1, Subnet: Defaults().Subnet}
	if err := makeCertificates(ctx, c); err != nil {
		return nil, err
	}
	authority, err := pki.ReadAuthority(c.pkiDir(), certs.ClusterCA)
	if err != nil {
		return nil, err
	}
	master := c.masters()[0]
	return &Local{CertDir: master.certDir(), Address: master.address, authority: authority}, nil
}

// Kubeconfig returns a kubeconfig for the given server URL, with a new certificate for the user.
func (l *Local) Kubeconfig(server string, user pki.Subject) (*api.Config, error) {
	pair, err := l.authority.Issue(user, time.Now())
	if err != nil {
		return nil, err
	}
	return access.NewKubeconfig("local", server, l.authority.Cert, pair), nil
}
