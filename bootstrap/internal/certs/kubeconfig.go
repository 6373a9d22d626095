package certs

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"k8s.io/client-go/tools/clientcmd"

	"github.com/xebec-io/xebec/internal/disk"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

// RenewKubeconfig renews the certificates of this cluster's administrator that are embedded in a
// kubeconfig, and keeps the cluster's CAs in it current. It replaces their text in place, so
// everything else in the file stays byte for byte. A file that does not exist, or has no such
// certificate, is left alone.
func RenewKubeconfig(file, caDir string, lifetime time.Duration, now time.Time) error {
	return renewal{caDir: caDir, lifetime: lifetime, now: now}.kubeconfig(file)
}

func (r renewal) kubeconfig(file string) error {
	if _, err := os.Stat(file); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := r.editKubeconfig(file); err != nil {
		return fmt.Errorf("renew the certificate in %s: %w", file, err)
	}
	return nil
}

func (r renewal) editKubeconfig(file string) error {
	file, unlock, err := disk.LockFile(file)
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
	bundle, err := pki.OpenBundle(filepath.Join(r.caDir, ClusterCA+".crt"))
	if err != nil {
		return err
	}
	trust, next := bundle.Current(), text
	encode := func(data []byte) []byte { return base64.StdEncoding.AppendEncode(nil, data) }
	replace := func(old, new []byte) { next = replaceValue(next, encode(old), encode(new)) }
	for _, user := range config.AuthInfos {
		old := pki.Pair{Cert: user.ClientCertificateData, Key: user.ClientKeyData}
		if c, err := pki.ParseCertificate(old.Cert); err != nil || c.Subject.CommonName != identity.Administrator || !trust.Signed(c) {
			continue
		}
		if !bytes.Contains(text, encode(old.Cert)) {
			return errors.New("client-certificate-data is not on one line: write the file again with `xebec kubeconfig`")
		}
		keyIsHere := len(old.Key) > 0 && bytes.Contains(text, encode(old.Key))
		renewed, err := r.renewed(leaf{ca: ClusterCA}, old.Cert, keyIsHere)
		if err != nil {
			return err
		}
		replace(old.Cert, renewed.Cert)
		if renewed.Key != nil {
			replace(old.Key, renewed.Key)
		}
	}
	chain, _ := os.ReadFile(filepath.Join(r.caDir, pki.ChainFile(ClusterCA))) // It exists after a rotation.
	for _, cluster := range config.Clusters {
		if old := cluster.CertificateAuthorityData; len(old) > 0 {
			replace(old, trust.Succeed(old, chain))
		}
	}
	if bytes.Equal(next, text) {
		return nil // This also keeps what another process has written meanwhile.
	}
	return disk.ReplaceFile(file, next, 0o640)
}

var base64Run = regexp.MustCompile(`[A-Za-z0-9+/=]+`)

// replaceValue replaces whole values in base64. One may be the beginning of another.
func replaceValue(text, old, new []byte) []byte {
	return base64Run.ReplaceAllFunc(text, func(value []byte) []byte {
		if bytes.Equal(value, old) {
			return new
		}
		return value
	})
}
