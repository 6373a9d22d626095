package pki

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"k8s.io/client-go/util/cert"

	"github.com/xebec-io/xebec/internal/configfile"
	"github.com/xebec-io/xebec/internal/disk"
)

// Write stores the pair in dir as name.crt and name.key; only the owner can read the key. The key
// is written first, so a certificate never exists without it.
func (p Pair) Write(dir, name string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	if err := disk.ReplaceFile(filepath.Join(dir, name+".key"), p.Key, 0o600); err != nil {
		return err
	}
	return WriteCertificate(dir, name, p.Cert)
}

// WriteCertificate stores a certificate, in PEM, as name.crt in dir.
func WriteCertificate(dir, name string, text []byte) error {
	return disk.ReplaceFile(filepath.Join(dir, name+".crt"), text, 0o644)
}

// Read is the reverse of Write.
func Read(dir, name string) (Pair, error) {
	cert, err := configfile.Read(filepath.Join(dir, name+".crt"))
	if err != nil {
		return Pair{}, err
	}
	key, err := configfile.Read(filepath.Join(dir, name+".key"))
	if err != nil {
		return Pair{}, err
	}
	return Pair{Cert: cert, Key: key}, nil
}

// ReadTLS is like Read but returns a tls.Certificate.
func ReadTLS(dir, name string) (tls.Certificate, error) {
	pair, err := Read(dir, name)
	if err != nil {
		return tls.Certificate{}, err
	}
	return pair.TLS()
}

// ReadCertificate returns the first certificate of name.crt in dir.
func ReadCertificate(dir, name string) (*x509.Certificate, error) {
	file := filepath.Join(dir, name+".crt")
	text, err := configfile.Read(file)
	if err != nil {
		return nil, err
	}
	c, err := ParseCertificate(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return c, nil
}

// ParseCertificate returns the first certificate in a PEM text.
func ParseCertificate(text []byte) (*x509.Certificate, error) {
	chain, err := cert.ParseCertsPEM(text)
	if err != nil {
		return nil, err
	}
	return chain[0], nil
}

// ReadPool reads CA certificates from a file.
func ReadPool(file string) (*x509.CertPool, error) {
	text, err := configfile.Read(file)
	if err != nil {
		return nil, err
	}
	trust, err := ParseTrust(text)
	if err != nil {
		return nil, fmt.Errorf("%s has %w", file, err)
	}
	return trust.Roots, nil
}

// ChainFile returns the name of the file with a CA's [Authority.Chain]. It need not exist.
func ChainFile(name string) string { return name + "-chain.crt" }

// ReadAuthority reads the CA name.crt and name.key in dir, and its chain.
func ReadAuthority(dir, name string) (*Authority, error) {
	pair, err := Read(dir, name)
	if err != nil {
		return nil, err
	}
	a, err := ParseAuthority(pair)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", filepath.Join(dir, name+".crt"), err)
	}
	if a.Chain, err = os.ReadFile(filepath.Join(dir, ChainFile(name))); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return a, nil
}

// OpenAuthority is like ReadAuthority but creates the CA if its certificate does not exist. A
// certificate without its key is an error, because a new CA would invalidate all issued
// certificates.
func OpenAuthority(dir, name string, now time.Time) (*Authority, error) {
	if _, err := os.Stat(filepath.Join(dir, name+".crt")); !errors.Is(err, fs.ErrNotExist) {
		return ReadAuthority(dir, name)
	}
	a, err := NewAuthority("xebec-"+name, now)
	if err != nil {
		return nil, err
	}
	return a, a.Write(dir, name)
}
