package node

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/bootstrap/internal/enroll"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/wait"
)

// repairCertificates replaces the files in CertDir that are missing or damaged, from the CA on a
// master's host and otherwise from the masters.
func (c Config) repairCertificates(ctx context.Context) error {
	spec := c.certificateSpec()
	_, noCA := pki.ReadCertificate(c.CertDir, certs.ClusterCA)
	if noCA == nil && !spec.Damaged(c.CertDir) {
		return nil
	}
	c.Logger.Warn("certificates are missing or damaged, repairing them", "dir", c.CertDir)
	if c.certifyLocally() {
		return nil
	}
	if err := spec.CheckKey(c.CertDir); err != nil {
		return err
	}
	if h := host.OwnerOf(c.CertDir, host.Node); noCA != nil && h != nil {
		noCA = enroll.FetchCA(ctx, c.knownMasters(), h.Record.CAHash, c.CertDir)
	}
	if noCA != nil {
		return fmt.Errorf("%w\nCopy a master's ca.crt to %s", noCA, c.CertDir)
	}
	if err := enroll.Renew(ctx, c.knownMasters(), spec, c.CertDir); err != nil {
		return fmt.Errorf("replace the damaged certificates in %s, which needs a running master: %w", c.CertDir, err)
	}
	return nil
}

// certifyLocally reports whether it could issue the certificates with the CA of a master on this host.
func (c Config) certifyLocally() bool {
	h := host.OwnerOf(c.CertDir, host.Node)
	return h != nil && h.Record.Master && c.certificateSpec().Ensure(c.CertDir, h.CertDir(host.Master), time.Now()) == nil
}

// openCertificates loads the node's certificates, whether or not they have expired.
func (n *node) openCertificates(ctx context.Context) (err error) {
	if err := n.repairCertificates(ctx); err != nil {
		return err
	}
	if n.cas, err = pki.OpenBundle(filepath.Join(n.CertDir, certs.ClusterCA+".crt")); err != nil {
		return err
	}
	n.certificates = map[string]*pki.Reloader{}
	for _, name := range []string{certs.Kubelet, certs.Proxy} {
		base := filepath.Join(n.CertDir, name)
		if n.certificates[name], err = pki.NewReloader(base+".crt", base+".key"); err != nil {
			return err
		}
	}
	n.renewal.backoff = wait.Backoff{First: time.Second, Max: 30 * time.Second}
	n.keeper = certs.NewKeeper(certs.KeeperConfig{
		Renew: n.renewIfNeeded, Urgent: n.renewalUrgent, InUse: n.certificates, Report: component.Report, Logger: n.Logger, Registerer: n.metrics,
	})
	return nil
}

// renewal is the state of the node's contact with the masters.
type renewal struct {
	contacted, warned bool         // only the keeper uses these
	backoff           wait.Backoff // of the renewal for a new address
	retryAt           time.Time

	issuer atomic.Value // the key ID, as a string, of the CA of the last API server seen
	urgent atomic.Bool  // that CA is not the one of the node's certificate
}

// misaddressed reports whether the kubelet's certificate is for an address that the node has left.
func (n *node) misaddressed() bool {
	c := n.certificates[certs.Kubelet].Current().Leaf
	return len(c.IPAddresses) > 0 && c.VerifyHostname(n.reachableSpec().Address.String()) != nil
}

func (n *node) renewalUrgent() bool {
	return n.renewal.urgent.Load() || n.misaddressed() && time.Now().After(n.renewal.retryAt)
}

// renewIfNeeded is the keeper's function. It contacts the masters whenever a certificate is due,
// and once after each start, which pins the node's keys and picks up a changed address or lifetime.
func (n *node) renewIfNeeded(ctx context.Context) error {
	r := &n.renewal
	if r.urgent.Swap(false) {
		r.contacted = false
	}
	due := n.reachableSpec().Due(n.CertDir, time.Now()) || n.misaddressed()
	if r.contacted && !due {
		return nil
	}
	// The first contact needs a valid certificate, and the clock may have been stepped since init.
	if !r.contacted && !pki.ValidAt(n.certificates[certs.Kubelet].Current().Leaf, time.Now()) {
		n.certifyLocally()
	}
	err := n.renew(ctx)
	r.contacted, r.retryAt = r.contacted || err == nil, time.Now().Add(r.backoff.Next())
	if err == nil || due {
		return err
	}
	if !r.warned { // no fault yet: the masters may be starting, or run an older release
		n.Logger.Info("could not register the node's keys, will retry", "err", err)
		r.warned = true
	}
	return nil
}

func (c Config) certificateSpec() certs.Node { return certs.Node{Name: c.Name, Address: c.Address} }

// renew fetches the certificates and the CAs, and puts them into use.
func (n *node) renew(ctx context.Context) error {
	if err := enroll.Renew(ctx, append([]string{n.BalancerAddress}, n.Masters...), n.reachableSpec(), n.CertDir); err != nil {
		return err
	}
	return errors.Join(n.cas.Reload(), n.certificates[certs.Kubelet].Reload(), n.certificates[certs.Proxy].Reload())
}

// serveRenewal lets a rotation renew the certificates at once.
func (n *node) serveRenewal(w http.ResponseWriter, r *http.Request) {
	if err := n.renew(r.Context()); err != nil {
		http.Error(w, "renew the certificates: "+err.Error(), http.StatusServiceUnavailable)
	}
}

// noteIssuer finds out that the CA was rotated while this node was cut off. The masters would then
// treat it as anonymous, which no error tells from a missing permission.
func (n *node) noteIssuer(state tls.ConnectionState) error {
	issuer := string(state.PeerCertificates[0].AuthorityKeyId)
	own := string(n.certificates[certs.Kubelet].Current().Leaf.AuthorityKeyId)
	if n.renewal.issuer.Swap(issuer) != issuer && issuer != own {
		n.renewal.urgent.Store(true)
	}
	return nil
}
