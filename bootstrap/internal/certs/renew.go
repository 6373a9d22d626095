package certs

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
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
// adds names but removes only former addresses. One failure does not stop the others.
func (m Master) Renew(dir string, skip []string, now time.Time) error {
	leaves := slices.DeleteFunc(m.leaves(), func(l leaf) bool { return slices.Contains(skip, l.name) })
	return renewal{caDir: dir, lifetime: m.Lifetime, now: now, former: m.FormerAddresses}.files(leaves, dir)
}

// RenewAdmin is [Master.Renew] for the administrator's certificates in dir, with the CAs in caDir.
func RenewAdmin(dir, caDir string, lifetime time.Duration, now time.Time) error {
	return renewal{caDir: caDir, lifetime: lifetime, now: now}.files(adminLeaves(), dir)
}

// ReplaceAdmin gives the administrator a new key and certificate, in dir and in the kubeconfigs,
// where the present one is [Revoked].
func ReplaceAdmin(dir, caDir string, kubeconfigs []string, lifetime time.Duration, revoked time.Time) error {
	r := renewal{caDir: caDir, lifetime: lifetime, now: time.Now(), revoked: revoked}
	// Masters of older releases go by the date alone.
	if next := revoked.Add(time.Second); next.After(r.now) && next.Sub(r.now) <= time.Minute {
		r.now = next // Certificates are backdated, so this one is valid at once.
	}
	failed := r.files([]leaf{{name: Admin, ca: ClusterCA}}, dir)
	for _, file := range kubeconfigs {
		failed = errors.Join(failed, r.kubeconfig(file))
	}
	return failed
}

// Revoked reports whether a revocation covers a certificate of the administrator. The certificates
// of ReplaceAdmin name the revocation, and so outlast it even if a wrong clock dates them before it.
func Revoked(c *x509.Certificate, revocation time.Time) bool {
	return !pki.IssuedAt(c).After(revocation) && c.Subject.SerialNumber != revocationMark(revocation)
}

func revocationMark(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// renewal is one pass over certificates.
type renewal struct {
	caDir    string
	lifetime time.Duration
	now      time.Time
	revoked  time.Time // certificates that were issued until then need a new key
	former   []netip.Addr
}

func (r renewal) files(leaves []leaf, dir string) error {
	unlock, err := disk.LockDir(dir)
	if err != nil {
		return err
	}
	defer unlock()
	var failed error
	for _, l := range leaves {
		if err := r.file(l, filepath.Join(dir, l.name+".crt")); err != nil {
			failed = errors.Join(failed, err)
		}
	}
	return failed
}

func (r renewal) file(l leaf, file string) error {
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var next pki.Pair
	if err == nil {
		next, err = r.renewed(l, text, true)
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
func (r renewal) renewed(l leaf, text []byte, mayRekey bool) (pki.Pair, error) {
	unchanged := pki.Pair{Cert: text}
	c, err := pki.ParseCertificate(text)
	if err != nil {
		return unchanged, err
	}
	old := withNames(pki.SubjectOf(c))
	subject := withNames(withoutAddresses(old, r.former), namesOf(l.subject))
	subject.Lifetime = r.lifetime
	isDue := due(c, r.lifetime, r.now)
	current := !isDue && sameSubject(old, subject)
	rotating := ReadRotation(r.caDir).Is(rotation.CAs, rotation.Issuing)
	revoked := Revoked(c, r.revoked)
	if revoked && mayRekey {
		subject.Serial = revocationMark(r.revoked)
	}
	if current && !rotating && !revoked {
		return unchanged, nil
	}
	ca, err := issuerOf(c, r.caDir, l.ca)
	retired := err == nil && rotating && c.CheckSignatureFrom(ca.Certificate()) != nil
	switch {
	case (retired || revoked && err == nil) && mayRekey:
		return ca.Issue(subject, r.now)
	case retired:
	case current, err != nil && !isDue: // The second is managed by the user, and still good.
		return unchanged, nil
	case err != nil:
		return unchanged, fmt.Errorf("it expires at %s: %w", c.NotAfter.UTC().Format(time.RFC3339), err)
	case !r.now.Before(pki.RenewAt(c)) && !c.NotAfter.Before(ca.Certificate().NotAfter):
		return unchanged, fmt.Errorf("its CA expires at %s: run `xebec rotate ca`", c.NotAfter.UTC().Format(time.RFC3339))
	}
	text, err = ca.Certify(c.PublicKey, subject, r.now)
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
