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

// OpenKey reads name.key in dir, or creates it if it does not exist.
func OpenKey(dir, name string) (crypto.Signer, error) {
	file := filepath.Join(dir, name+".key")
	text, err := configfile.Read(file)
	if errors.Is(err, fs.ErrNotExist) {
		key, text, err := NewKey()
		if err != nil {
			return nil, err
		}
		return key, disk.ReplaceFile(file, text, 0o600)
	}
	if err != nil {
		return nil, err
	}
	parsed, _ := keyutil.ParsePrivateKeyPEM(text) // The error below is just as informative.
	key, ok := parsed.(crypto.Signer)
	if !ok {
		return nil, fmt.Errorf("%s holds no private key in PEM: restore the file, or remove it to get a new key", file)
	}
	return key, nil
}

// HasKey reports whether a certificate is for the given key.
func HasKey(c *x509.Certificate, key crypto.PublicKey) bool {
	own, ok := c.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
	return ok && own.Equal(key)
}
