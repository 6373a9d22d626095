package certs

import (
	"errors"
	"io/fs"
	"slices"
	"time"

	"github.com/xebec-io/xebec/internal/pki"
)

// Certificate describes one certificate file.
type Certificate struct {
	Name    string   // of the file, without ".crt"
	Subject string   // the common name
	Names   []string // DNS names and IP addresses
	Expires time.Time
	RenewAt time.Time // zero for a CA, which is not renewed
}

// List returns the certificates of the table that exist in dir, CAs first. A file that cannot be
// read is reported in the error, and the others are still returned.
func List(dir string) ([]Certificate, error) {
	names := []string{ClusterCA, StoreCA, FrontProxyCA}
	for _, l := range slices.Concat(Master{}.leaves(), adminLeaves(), Node{}.leaves()) {
		names = append(names, l.name)
	}
	var list []Certificate
	var failed error
	for _, name := range names {
		c, err := pki.ReadCertificate(dir, name)
		if err != nil {
			if !errors.Is(err, fs.ErrNotExist) {
				failed = errors.Join(failed, err)
			}
			continue
		}
		entry := Certificate{Name: name, Subject: c.Subject.CommonName, Names: namesOf(pki.SubjectOf(c)), Expires: c.NotAfter}
		if !c.IsCA {
			entry.RenewAt = pki.RenewAt(c)
		}
		list = append(list, entry)
	}
	return list, failed
}
