package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"k8s.io/client-go/util/keyutil"

	"github.com/xebec-io/xebec/internal/configfile"
	"github.com/xebec-io/xebec/internal/disk"
)

// NewKey generates a private key and also returns it in PEM.
func NewKey() (crypto.Signer, []byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, nil, err
	}
	return key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), nil
}

var errNoKey = errors.New("holds no private key in PEM")

// OpenKey is like ReadKey, but creates a key if the file is missing or holds none.
func OpenKey(dir, name string) (crypto.Signer, error) {
	if key, err := ReadKey(dir, name); !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, errNoKey) {
		return key, err
	}
	key, text, err := NewKey()
	if err != nil {
		return nil, err
	}
	return key, disk.ReplaceFile(filepath.Join(dir, name+".key"), text, 0o600)
}

// ReadKey reads name.key in dir.
func ReadKey(dir, name string) (crypto.Signer, error) {
	file := filepath.Join(dir, name+".key")
	text, err := configfile.Read(file)
	if err != nil {
		return nil, err
	}
	parsed, _ := keyutil.ParsePrivateKeyPEM(text) // The error below is just as informative.
	key, ok := parsed.(crypto.Signer)
	if !ok {
		return nil, fmt.Errorf("%s %w", file, errNoKey)
	}
	return key, nil
}

// HasKey reports whether a certificate is for the given key.
func HasKey(c *x509.Certificate, key crypto.PublicKey) bool {
	own, ok := c.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
	return ok && own.Equal(key)
}
