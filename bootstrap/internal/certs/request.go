package certs

import (
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/xebec-io/xebec/internal/pki"
)

// A node that does not hold the CA's key gets its certificates in three steps: Requests on the
// node, Sign on a master, and Install on the node. The maps are by certificate name.

// Requests returns a signing request, in DER, for each of the node's keys, and creates those that
// are missing. Its subject holds the time and the node's digest, so that its signature is of no use
// for another name, address or key. Sign takes the certificate's subject from the table.
func (n Node) Requests(dir string, now time.Time) (map[string][]byte, error) {
	requests := map[string][]byte{}
	return requests, locked(dir, func() (err error) {
		private, public := map[string]crypto.Signer{}, map[string]crypto.PublicKey{}
		for _, l := range n.leaves() {
			if private[l.name], err = pki.OpenKey(dir, l.name); err != nil {
				return err
			}
			public[l.name] = private[l.name].Public()
		}
		template := &x509.CertificateRequest{Subject: pkix.Name{CommonName: n.digest(public), SerialNumber: now.UTC().Format(time.RFC3339)}}
		for name, key := range private {
			if requests[name], err = x509.CreateCertificateRequest(rand.Reader, template, key); err != nil {
				return err
			}
		}
		return nil
	})
}

// ParseRequests verifies the result of Requests. It returns the public keys and when the kubelet's
// request was signed. That is zero for a node of an older release, whose subjects are empty.
func (n Node) ParseRequests(requests map[string][]byte) (keys map[string]crypto.PublicKey, signed time.Time, err error) {
	keys, subjects := map[string]crypto.PublicKey{}, map[string]pkix.Name{}
	for _, l := range n.leaves() {
		request, err := x509.ParseCertificateRequest(requests[l.name])
		if err == nil {
			err = request.CheckSignature()
		}
		if err != nil {
			return nil, signed, fmt.Errorf("signing request for %s: %w", l.name, err)
		}
		keys[l.name], subjects[l.name] = request.PublicKey, request.Subject
	}
	for name, subject := range subjects {
		if len(subject.Names) > 0 && subject.CommonName != n.digest(keys) {
			return nil, signed, fmt.Errorf("the signing request for %s was made for another name, address or key", name)
		}
	}
	if subject := subjects[Kubelet]; len(subject.Names) > 0 {
		signed, err = time.Parse(time.RFC3339, subject.SerialNumber)
	}
	return keys, signed, err
}

// digest is the SHA-256 of the node's name, address and keys.
func (n Node) digest(keys map[string]crypto.PublicKey) string {
	text := fmt.Appendf(nil, "%s\n%s\n", n.Name, n.Address)
	for _, l := range n.leaves() {
		der, _ := x509.MarshalPKIXPublicKey(keys[l.name]) // fails only for key types that cannot sign
		text = append(text, der...)
	}
	return fmt.Sprintf("%x", sha256.Sum256(text))
}

// Sign returns the node's certificates, in PEM, for the given keys.
func (n Node) Sign(ca *pki.Authority, keys map[string]crypto.PublicKey, now time.Time) (map[string][]byte, error) {
	issued := map[string][]byte{}
	for _, l := range n.leaves() {
		l.subject.Lifetime = n.Lifetime
		var err error
		if issued[l.name], err = ca.Certify(keys[l.name], l.subject, now); err != nil {
			return nil, err
		}
	}
	return issued, nil
}

// Install stores the result of Sign, and the cluster's CAs if they come with it. It keeps a
// certificate that has the right key, subject and issuer, is not due, and does not outlast the new
// one.
func (n Node) Install(dir string, issued map[string][]byte, now time.Time) error {
	return locked(dir, func() error {
		for _, l := range n.leaves() {
			key, err := pki.OpenKey(dir, l.name)
			if err != nil {
				return err
			}
			fits := func(c *x509.Certificate) bool {
				return pki.HasKey(c, key.Public()) && sameSubject(pki.SubjectOf(c), l.subject)
			}
			next, err := pki.ParseCertificate(issued[l.name])
			if err != nil || !fits(next) {
				return fmt.Errorf("the master returned no certificate for the key and subject of %s", l.name)
			}
			old, err := pki.ReadCertificate(dir, l.name)
			if err == nil && fits(old) && string(old.AuthorityKeyId) == string(next.AuthorityKeyId) &&
				!due(old, 0, now) && !old.NotAfter.After(next.NotAfter) {
				continue
			}
			if err := pki.WriteCertificate(dir, l.name, issued[l.name]); err != nil {
				return err
			}
		}
		if _, err := pki.ParseTrust(issued[ClusterCA]); err != nil {
			return nil // A master of an older release does not send them.
		}
		return pki.WriteCertificate(dir, ClusterCA, issued[ClusterCA])
	})
}

// DiscardKeys removes the node's keys, so that Requests creates new ones.
func (n Node) DiscardKeys(dir string) error {
	return locked(dir, func() error {
		for _, l := range n.leaves() {
			if err := os.Remove(filepath.Join(dir, l.name+".key")); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
		return nil
	})
}

// Due reports whether one of the node's certificates in dir is unreadable or due for renewal.
func (n Node) Due(dir string, now time.Time) bool {
	for _, l := range n.leaves() {
		if c, err := pki.ReadCertificate(dir, l.name); err != nil || due(c, 0, now) {
			return true
		}
	}
	return false
}
