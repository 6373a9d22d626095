package certs

import (
	"bytes"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"k8s.io/client-go/tools/clientcmd"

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
	if err == nil {
		text, err = l.renewed(text, caDir, lifetime, now)
	}
	if err == nil {
		err = disk.ReplaceFile(file, text, 0o644)
	}
	if err != nil {
		return fmt.Errorf("renew %s: %w", file, err)
	}
	return nil
}

// renewed returns the successor of a certificate in PEM, or the same text if it needs none.
func (l leaf) renewed(text []byte, caDir string, lifetime time.Duration, now time.Time) ([]byte, error) {
	c, err := pki.ParseCertificate(text)
	if err != nil {
		return nil, err
	}
	old := withNames(pki.SubjectOf(c))
	subject := withNames(old, namesOf(l.subject))
	subject.Lifetime = lifetime
	isDue := due(c, lifetime, now)
	if !isDue && sameSubject(old, subject) {
		return text, nil
	}
	ca, err := issuerOf(c, caDir, l.ca)
	switch {
	case err != nil && !isDue:
		return text, nil // managed by somebody else, and still good
	case err != nil:
		return nil, fmt.Errorf("it expires at %s: %w", c.NotAfter.UTC().Format(time.RFC3339), err)
	case !now.Before(pki.RenewAt(c)) && !c.NotAfter.Before(ca.Certificate().NotAfter):
		return nil, fmt.Errorf("its CA expires at %s, and CAs are not renewed", c.NotAfter.UTC().Format(time.RFC3339))
	}
	return ca.Certify(c.PublicKey, subject, now)
}

// issuerOf returns the named CA if it has signed c.
func issuerOf(c *x509.Certificate, dir, name string) (*pki.Authority, error) {
	ca, err := pki.ReadAuthority(dir, name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: run `xebec up` again, or copy the CA's key from where the cluster was created", err)
	}
	if err == nil && c.CheckSignatureFrom(ca.Certificate()) != nil {
		return nil, fmt.Errorf("it was not signed by %s.crt: replace it from its own CA", name)
	}
	return ca, err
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

// RenewKubeconfig renews the certificates of this cluster's administrator that are embedded in a
// kubeconfig. It replaces their text in place, so everything else in the file stays byte for byte.
// A file that does not exist, or has no such certificate, is left alone.
func RenewKubeconfig(file, caDir string, lifetime time.Duration, now time.Time) error {
	target, err := filepath.EvalSymlinks(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = renewKubeconfig(target, caDir, lifetime, now)
	}
	if err != nil {
		return fmt.Errorf("renew the certificate in %s: %w", file, err)
	}
	return nil
}

func renewKubeconfig(file, caDir string, lifetime time.Duration, now time.Time) error {
	unlock, err := disk.LockDir(filepath.Dir(file))
	if err != nil {
		return err
	}
	defer unlock()
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	config, err := clientcmd.Load(text)
	if err != nil {
		return err
	}
	ca, err := pki.ReadCertificate(caDir, ClusterCA)
	if err != nil {
		return err
	}
	encode := func(data []byte) []byte { return base64.StdEncoding.AppendEncode(nil, data) }
	next := text
	for _, user := range config.AuthInfos {
		old := user.ClientCertificateData
		if c, err := pki.ParseCertificate(old); err != nil || c.Subject.CommonName != adminUser || c.CheckSignatureFrom(ca) != nil {
			continue
		}
		if !bytes.Contains(text, encode(old)) {
			return errors.New("client-certificate-data is not on one line: write the file again with `xebec kubeconfig`")
		}
		renewed, err := leaf{ca: ClusterCA}.renewed(old, caDir, lifetime, now)
		if err != nil {
			return err
		}
		next = bytes.ReplaceAll(next, encode(old), encode(renewed))
	}
	if bytes.Equal(next, text) {
		return nil // and do not undo what somebody else has written meanwhile
	}
	return disk.ReplaceFile(file, next, 0o640)
}
