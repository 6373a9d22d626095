package certs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/xebec-io/xebec/apiserver/encryption"
	"github.com/xebec-io/xebec/internal/disk"
	"github.com/xebec-io/xebec/internal/pki"
)

// EncryptionFile holds the keys for encryption at rest.
const EncryptionFile = "encryption.yaml"

func caNames() []string { return []string{ClusterCA, StoreCA, FrontProxyCA, serviceAccount} }

// CreateCAs creates those of the secrets that all masters share which dir does not hold yet: the
// CAs, the service account key and the key for encryption at rest.
func CreateCAs(dir string, now time.Time) error {
	return locked(dir, func() error {
		for _, name := range caNames() {
			if _, err := pki.OpenAuthority(dir, name, now); err != nil {
				return fmt.Errorf("open CA %s: %w", name, err)
			}
		}
		return createEncryptionFile(dir, now, false)
	})
}

// CreateDecryptionKey is called before CreateCAs for a cluster that has already run. If it has no
// key for encryption at rest, it gets one that is used only to decrypt: masters load the file one
// after another, and none may write what another cannot read yet.
func CreateDecryptionKey(dir string, now time.Time) error {
	return locked(dir, func() error { return createEncryptionFile(dir, now, true) })
}

func createEncryptionFile(dir string, now time.Time, decryptOnly bool) error {
	name := filepath.Join(dir, EncryptionFile)
	if _, err := os.Stat(name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	text, err := encryption.NewFile(now, decryptOnly)
	if err != nil {
		return err
	}
	return disk.ReplaceFile(name, text, 0o600)
}

// CopyCAs gives a master the secrets of CreateCAs. A running master picks them up.
func CopyCAs(from, to string) error {
	secrets, err := ReadSecrets(from)
	if err != nil {
		return err
	}
	return secrets.Write(to)
}

// Secrets are the files of CreateCAs, by name.
type Secrets map[string][]byte

// ReadSecrets reads and checks the files of CreateCAs.
func ReadSecrets(dir string) (Secrets, error) {
	files := []string{EncryptionFile}
	for _, name := range caNames() {
		files = append(files, name+".crt", name+".key")
	}
	s := Secrets{}
	for _, file := range files {
		var err error
		if s[file], err = os.ReadFile(filepath.Join(dir, file)); err != nil {
			return nil, err
		}
	}
	return s, s.check(dir)
}

// Write checks the secrets and stores them in dir. Entries with unknown names are ignored.
func (s Secrets) Write(dir string) error {
	if err := s.check(""); err != nil {
		return err
	}
	return locked(dir, func() error {
		for _, name := range caNames() {
			if err := s.pair(name).Write(dir, name); err != nil {
				return err
			}
		}
		return disk.ReplaceFile(filepath.Join(dir, EncryptionFile), s[EncryptionFile], 0o600)
	})
}

func (s Secrets) pair(name string) pki.Pair {
	return pki.Pair{Cert: s[name+".crt"], Key: s[name+".key"]}
}

// check keeps a damaged file from reaching a master. dir is only for the error.
func (s Secrets) check(dir string) error {
	for _, name := range caNames() {
		if _, err := pki.ParseAuthority(s.pair(name)); err != nil {
			return fmt.Errorf("%s: %w", filepath.Join(dir, name+".crt"), err)
		}
	}
	if err := encryption.Check(s[EncryptionFile]); err != nil {
		return fmt.Errorf("%s: %w", filepath.Join(dir, EncryptionFile), err)
	}
	return nil
}
