// Package pki issues, stores and reloads X.509 certificates. An [Authority] is a CA, a [Pair] is a
// certificate with its private key.
//
// Keys are ECDSA P-256, which all TLS servers and clients of Kubernetes and etcd accept. Subjects
// follow Kubernetes: the common name is the user and the organizations are its groups. Files are
// replaced atomically. Which certificates a cluster has is left to bootstrap/internal/certs.
package pki

import (
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"time"
)

const (
	authorityLifetime = 10 * 365 * 24 * time.Hour
	// DefaultLifetime is the lifetime of an issued certificate unless another is requested.
	DefaultLifetime = 365 * 24 * time.Hour
	// skew is how far a certificate is backdated, for hosts whose clocks run behind.
	skew = 5 * time.Minute
)

// Pair is a certificate chain and its private key, each in PEM.
type Pair struct {
	Cert, Key []byte
}

// TLS returns the pair as a tls.Certificate.
func (p Pair) TLS() (tls.Certificate, error) { return tls.X509KeyPair(p.Cert, p.Key) }

// Authority is a CA with its private key. Its Pair may hold further CAs and keys; the first
// certificate is the one that signs.
type Authority struct {
	Pair
	// Chain holds cross-certificates in PEM, newest first: each certifies a CA with the key of its
	// predecessor. Certify appends them to what it issues.
	Chain []byte

	cert   *x509.Certificate
	key    crypto.Signer
	keyPEM []byte
}

// NewAuthority creates a self-signed CA.
func NewAuthority(name string, now time.Time) (*Authority, error) {
	key, keyPEM, err := NewKey()
	if err != nil {
		return nil, err
	}
	cert, err := SelfSign(name, key, now)
	if err != nil {
		return nil, err
	}
	return ParseAuthority(Pair{Cert: cert, Key: keyPEM})
}

// SelfSign returns a CA certificate for an existing key, in PEM.
func SelfSign(name string, key crypto.Signer, now time.Time) ([]byte, error) {
	template, err := newAuthorityTemplate(name, now)
	if err != nil {
		return nil, err
	}
	return (&Authority{cert: template, key: key}).sign(template, key.Public())
}

// earliestPresent is a time that has passed. A clock that shows an earlier one was never set.
var earliestPresent = time.Date(2026, time.December, 1, 0, 0, 0, 0, time.UTC)

// newAuthorityTemplate chooses dates that hold even if the clock is wrong, because a CA, unlike a
// leaf certificate, is not issued again when the clock is corrected.
func newAuthorityTemplate(name string, now time.Time) (*x509.Certificate, error) {
	if now.Before(earliestPresent) {
		now = earliestPresent
	}
	template, err := newTemplate(name, nil, now, authorityLifetime)
	if err != nil {
		return nil, err
	}
	template.NotBefore = time.Unix(0, 0)
	template.IsCA = true
	template.BasicConstraintsValid = true
	template.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign | x509.KeyUsageDigitalSignature
	return template, nil
}

// ParseAuthority reads a CA from its certificate and key.
func ParseAuthority(p Pair) (_ *Authority, err error) {
	a := &Authority{Pair: p}
	if a.cert, err = ParseCertificate(p.Cert); err == nil {
		a.key, a.keyPEM, err = findKey(a.cert, p.Key)
	}
	if err != nil {
		return nil, fmt.Errorf("parse CA: %w", err)
	}
	if !a.cert.IsCA {
		return nil, errors.New("parse CA: the certificate may not sign others")
	}
	return a, nil
}

// Certificate returns the CA's own certificate, which the caller must not modify.
func (a *Authority) Certificate() *x509.Certificate { return a.cert }

// Pool returns a pool with this CA and the others in its certificate file.
func (a *Authority) Pool() *x509.CertPool {
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(a.Cert)
	return pool
}

// Subject describes the holder of a certificate. Every certificate is valid for a client; one with
// DNS names or IP addresses is also valid for a server.
type Subject struct {
	User     string
	Groups   []string
	DNSNames []string
	IPs      []net.IP
	Lifetime time.Duration // 0: DefaultLifetime
	Serial   string        // the name's serialNumber attribute, which is not part of the user
}

// SubjectOf returns the subject and names of a certificate, without a lifetime.
func SubjectOf(c *x509.Certificate) Subject {
	return Subject{User: c.Subject.CommonName, Groups: c.Subject.Organization, DNSNames: c.DNSNames, IPs: c.IPAddresses, Serial: c.Subject.SerialNumber}
}

// Issue creates a key and a certificate for it.
func (a *Authority) Issue(s Subject, now time.Time) (Pair, error) {
	key, keyPEM, err := NewKey()
	if err != nil {
		return Pair{}, err
	}
	cert, err := a.Certify(key.Public(), s, now)
	return Pair{Cert: cert, Key: keyPEM}, err
}

// Certify returns a PEM certificate for an existing key. It expires no later than the CA.
func (a *Authority) Certify(key crypto.PublicKey, s Subject, now time.Time) ([]byte, error) {
	if s.Lifetime == 0 {
		s.Lifetime = DefaultLifetime
	}
	template, err := newTemplate(s.User, s.Groups, now, s.Lifetime)
	if err != nil {
		return nil, err
	}
	template.Subject.SerialNumber = s.Serial
	template.KeyUsage = x509.KeyUsageDigitalSignature
	template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	template.DNSNames, template.IPAddresses = s.DNSNames, s.IPs
	if len(s.DNSNames)+len(s.IPs) > 0 {
		template.ExtKeyUsage = append(template.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	}
	text, err := a.sign(template, key)
	if err != nil {
		return nil, err
	}
	return append(text, EncodeCertificates(a.ownChain(now)...)...), nil
}

// Order holds the signing options for a certificate signing request: key usages and lifetime.
type Order struct {
	Usage    x509.KeyUsage
	Purposes []x509.ExtKeyUsage
	Lifetime time.Duration
}

// Sign returns a PEM certificate for the key and names in a certificate signing request. The result
// is never a CA certificate, and it expires no later than the CA.
func (a *Authority) Sign(request *x509.CertificateRequest, o Order, now time.Time) ([]byte, error) {
	if err := request.CheckSignature(); err != nil {
		return nil, fmt.Errorf("sign certificate for %q: %w", request.Subject.CommonName, err)
	}
	template, err := newTemplate("", nil, now, o.Lifetime)
	if err != nil {
		return nil, err
	}
	template.Subject, template.BasicConstraintsValid = request.Subject, true
	template.KeyUsage, template.ExtKeyUsage = o.Usage, o.Purposes
	template.DNSNames, template.IPAddresses = request.DNSNames, request.IPAddresses
	template.EmailAddresses, template.URIs = request.EmailAddresses, request.URIs
	return a.sign(template, request.PublicKey)
}

func newTemplate(name string, groups []string, now time.Time, lifetime time.Duration) (*x509.Certificate, error) {
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return nil, err
	}
	return &x509.Certificate{
		SerialNumber: serial,
		Subject:      pkix.Name{CommonName: name, Organization: groups},
		NotBefore:    now.Add(-skew),
		NotAfter:     now.Add(lifetime),
	}, nil
}

func (a *Authority) sign(template *x509.Certificate, key crypto.PublicKey) ([]byte, error) {
	if template.NotAfter.After(a.cert.NotAfter) {
		template.NotAfter = a.cert.NotAfter
	}
	der, err := x509.CreateCertificate(rand.Reader, template, a.cert, key, a.key)
	if err != nil {
		return nil, fmt.Errorf("sign certificate for %q: %w", template.Subject.CommonName, err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), nil
}

// IssuedAt returns when a certificate was signed, to the second. For a certificate that another
// tool issued without backdating it, the result is up to five minutes late.
func IssuedAt(c *x509.Certificate) time.Time {
	if issued := c.NotBefore.Add(skew); issued.Before(c.NotAfter) {
		return issued
	}
	return c.NotBefore
}

// RenewAt returns when a certificate is due for renewal: halfway through its lifetime.
func RenewAt(c *x509.Certificate) time.Time {
	issued := IssuedAt(c)
	return issued.Add(c.NotAfter.Sub(issued) / 2)
}

// ValidAt reports whether a time is within a certificate's dates.
func ValidAt(c *x509.Certificate, t time.Time) bool {
	return !t.Before(c.NotBefore) && !t.After(c.NotAfter)
}
