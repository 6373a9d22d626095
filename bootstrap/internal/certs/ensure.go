package certs

import (
	"fmt"
	"os"
	"time"

	"github.com/xebec-io/xebec/internal/disk"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

// Ensure issues each of the master's certificates that is missing, due for renewal, signed by
// another CA, or has other names than m. The CAs and their keys must be in dir.
func (m Master) Ensure(dir string, now time.Time) error {
	if err := m.Validate(); err != nil {
		return err
	}
	return locked(dir, func() error { return ensure(m.leaves(), dir, dir, m.Lifetime, now) })
}

// Ensure does for a node what [Master.Ensure] does for a master. It signs with the CA in caDir, and
// copies the CA's certificate, but not its key, to dir.
func (n Node) Ensure(dir, caDir string, now time.Time) error {
	if err := n.Validate(); err != nil {
		return err
	}
	ca, err := pki.ReadAuthority(caDir, ClusterCA)
	if err != nil {
		return err
	}
	return locked(dir, func() error {
		if err := pki.WriteCertificate(dir, ClusterCA, ca.Cert); err != nil {
			return err
		}
		leaves := n.leaves()
		for i, l := range leaves {
			// Masters of an older release know only the shared proxy user. The node exchanges
			// that certificate itself as soon as it reaches a master that knows its own.
			if c, err := pki.ReadCertificate(dir, l.name); err == nil && l.name == Proxy && c.Subject.CommonName == identity.SharedProxy {
				leaves[i].subject = pki.SubjectOf(c)
			}
		}
		return ensure(leaves, dir, caDir, n.Lifetime, now)
	})
}

// EnsureAdmin does for the administrator's certificates, admin and store-client, what
// [Master.Ensure] does for a master. A lifetime of zero is the default.
func EnsureAdmin(dir string, lifetime time.Duration, now time.Time) error {
	if err := ValidateLifetime(lifetime); err != nil {
		return err
	}
	return locked(dir, func() error { return ensure(adminLeaves(), dir, dir, lifetime, now) })
}

func ensure(leaves []leaf, dir, caDir string, lifetime time.Duration, now time.Time) error {
	for _, l := range leaves {
		l.subject.Lifetime = lifetime
		if err := l.ensure(dir, caDir, now); err != nil {
			return fmt.Errorf("issue certificate %s: %w", l.name, err)
		}
	}
	return nil
}

func (l leaf) ensure(dir, caDir string, now time.Time) error {
	ca, err := pki.ReadAuthority(caDir, l.ca)
	if err != nil {
		return err
	}
	key, err := pki.OpenKey(dir, l.name)
	if err != nil {
		return err
	}
	c, err := pki.ReadCertificate(dir, l.name)
	if err == nil && pki.HasKey(c, key.Public()) && c.CheckSignatureFrom(ca.Certificate()) == nil &&
		sameSubject(pki.SubjectOf(c), l.subject) && !due(c, l.subject.Lifetime, now) {
		return nil
	}
	text, err := ca.Certify(key.Public(), l.subject, now)
	if err != nil {
		return err
	}
	return pki.WriteCertificate(dir, l.name, text)
}

// locked creates dir if necessary and calls change while holding the directory's lock.
func locked(dir string, change func() error) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	unlock, err := disk.LockDir(dir)
	if err != nil {
		return err
	}
	defer unlock()
	return change()
}
