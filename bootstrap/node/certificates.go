package node

import (
	"context"
	"path/filepath"
	"time"

	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/bootstrap/internal/enroll"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/pki"
)

// openCertificates loads the node's certificates, whether or not they have expired.
func (n *node) openCertificates() (err error) {
	if n.ca, err = pki.ReadPool(filepath.Join(n.CertDir, certs.ClusterCA+".crt")); err != nil {
		return err
	}
	n.certificates = map[string]*pki.Reloader{}
	for _, name := range []string{certs.Kubelet, certs.Proxy} {
		base := filepath.Join(n.CertDir, name)
		if n.certificates[name], err = pki.NewReloader(base+".crt", base+".key"); err != nil {
			return err
		}
	}
	n.keeper = certs.NewKeeper(certs.KeeperConfig{
		Renew: n.renewal(), InUse: n.certificates, Report: component.Report, Logger: n.Logger, Registerer: n.metrics,
	})
	return nil
}

// renewal returns the keeper's function. It contacts the masters whenever a certificate is due, and
// once after each start, which pins the node's keys and picks up a changed address or lifetime.
func (n *node) renewal() func(context.Context) error {
	spec := certs.Node{Name: n.Name, Address: n.Address}
	masters := append([]string{n.BalancerAddress}, n.Masters...)
	var contacted, warned bool
	return func(ctx context.Context) error {
		due := spec.Due(n.CertDir, time.Now())
		if contacted && !due {
			return nil
		}
		err := enroll.Renew(ctx, masters, spec, n.CertDir)
		contacted = contacted || err == nil
		if err == nil || due {
			return err
		}
		if !warned { // no fault yet: the masters may be starting, or run an older release
			n.Logger.Info("could not register the node's keys, will retry", "err", err)
			warned = true
		}
		return nil
	}
}
