package certs

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/xebec-io/xebec/internal/apis/rotation"
	"github.com/xebec-io/xebec/internal/disk"
	"github.com/xebec-io/xebec/internal/pki"
)

// Renew is Ensure for a running master, whose directory may have been filled by an older release or
// by hand. It touches only certificates that exist and are not in skip, keeps their subjects, and
// adds names but removes none. One failure does not stop the others.
func (m Master) Renew(dir string, skip []string, now time.Time) error {
	leaves := slices.DeleteFunc(m.leaves(), func(l leaf) bool { return slices.Contains(skip, l.name) })
	return renew(leaves, dir, dir, m.Lifetime, now)
}

// RenewAdmin is [Master.Renew] for the administrator's certificates in dir, with the CAs in caDir.
func RenewAdmin(dir, caDir string, lifetime time.Duration, now time.Time) error {
	return renew(adminLeaves(), dir, caDir, lifetime, now)
}

func renew(leaves []leaf, dir, caDir string, lifetime time.Duration, now time.Time) error {
	unlock, err := disk.LockDir(dir)
	if err != nil {
		return err
	}
	defer unlock()
	var failed error
	for _, l := range leaves {
		if err := l.renewFile(filepath.Join(dir, l.name+".crt"), caDir, lifetime, now); err != nil {
			failed = errors.Join(failed, err)
		}
	}
	return failed
}

func (l leaf) renewFile(file, caDir string, lifetime time.Duration, now time.Time) error {
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var next pki.Pair
	if err == nil {
		next, err = l.renewed(text, true, caDir, lifetime, now)
	}
	// After a crash between the two, the certificate is still the old CA's and is replaced again.
	if err == nil && next.Key != nil {
		err = disk.ReplaceFile(strings.TrimSuffix(file, ".crt")+".key", next.Key, 0o600)
	}
	if err == nil {
		err = disk.ReplaceFile(file, next.Cert, 0o644)
	}
	if err != nil {
		return fmt.Errorf("renew %s: %w", file, err)
	}
	return nil
}

// renewed returns the successor of a certificate in PEM, or the same text if it needs none. With
// mayRekey, the first certificate of a new CA comes with a new key, since the old key may be as
// compromised as the old CA.
func (l leaf) renewed(text []byte, mayRekey bool, caDir string, lifetime time.Duration, now time.Time) (pki.Pair, error) {
	unchanged := pki.Pair{Cert: text}
	c, err := pki.ParseCertificate(text)
	if err != nil {
		return unchanged, err
	}
	old := withNames(pki.SubjectOf(c))
	subject := withNames(old, namesOf(l.subject))
	subject.Lifetime = lifetime
	isDue := due(c, lifetime, now)
	current := !isDue && sameSubject(old, subject)
	rotating := ReadRotation(caDir).Is(rotation.CAs, rotation.Issuing)
	if current && !rotating {
		return unchanged, nil
	}
	ca, err := issuerOf(c, caDir, l.ca)
	retired := err == nil && rotating && c.CheckSignatureFrom(ca.Certificate()) != nil
	switch {
	case retired && mayRekey:
		return ca.Issue(subject, now)
	case retired:
	case current, err != nil && !isDue: // The second is managed by the user, and still good.
		return unchanged, nil
	case err != nil:
		return unchanged, fmt.Errorf("it expires at %s: %w", c.NotAfter.UTC().Format(time.RFC3339), err)
	case !now.Before(pki.RenewAt(c)) && !c.NotAfter.Before(ca.Certificate().NotAfter):
		return unchanged, fmt.Errorf("its CA expires at %s: run `xebec rotate ca`", c.NotAfter.UTC().Format(time.RFC3339))
	}
	text, err = ca.Certify(c.PublicKey, subject, now)
	return pki.Pair{Cert: text}, err
}

// issuerOf returns the named CA if it, or another in its file, has signed c.
func issuerOf(c *x509.Certificate, dir, name string) (*pki.Authority, error) {
	ca, err := pki.ReadAuthority(dir, name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: run `xebec up` again, or copy the CA's key from where the cluster was created", err)
	} else if err != nil {
		return nil, err
	}
	if trust, err := pki.ParseTrust(ca.Cert); err != nil || !trust.Signed(c) {
		return nil, fmt.Errorf("it was not signed by %s.crt: replace it from its own CA", name)
	}
	return ca, nil
}

// MissingCAKeys returns the CA key files that a master needs for renewals and does not have.
func MissingCAKeys(dir string) []string {
	var missing []string
	for _, name := range []string{ClusterCA, StoreCA, FrontProxyCA} {
		_, certErr := os.Stat(filepath.Join(dir, name+".crt"))
		if _, err := os.Stat(filepath.Join(dir, name+".key")); err != nil && certErr == nil {
			missing = append(missing, name+".key")
		}
	}
	return missing
}
