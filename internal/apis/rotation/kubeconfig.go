package rotation

import (
	"bytes"
	"context"
	"crypto/x509"
	"fmt"
	"os"

	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/pki"
)

// updateKubeconfig keeps the operator from being locked out: it gives the kubeconfig of this run
// the cluster's CAs, and a certificate of the new one. A master has done so for its own file. What
// the kubeconfig takes from other files is embedded when it changes, and these files stay.
func (r *run) updateKubeconfig(ctx context.Context) error {
	config, err := r.Kubeconfig()
	if err != nil {
		return err
	}
	trust, err := pki.ParseTrust(r.status.CAs)
	if err != nil {
		return err
	}
	name := config.Contexts[config.CurrentContext].AuthInfo
	if user := config.AuthInfos[name]; user != nil {
		if c, err := pki.ParseCertificate(content(user.ClientCertificateData, user.ClientCertificate)); err == nil && trust.Signed(c) && c.CheckSignatureFrom(trust.CAs[0]) != nil {
			pair, err := r.newCertificate(ctx)
			if err != nil {
				return err
			}
			err = access.EditKubeconfig(user.LocationOfOrigin, func(file *api.Config) {
				if user := file.AuthInfos[name]; user != nil {
					user.ClientCertificateData, user.ClientKeyData = pair.Cert, pair.Key
					user.ClientCertificate, user.ClientKey = "", ""
				}
			})
			if err != nil {
				return err
			}
			fmt.Fprintf(r.progress, "%s has a new certificate.\n", user.LocationOfOrigin)
		}
	}
	for name, cluster := range config.Clusters {
		old := content(cluster.CertificateAuthorityData, cluster.CertificateAuthority)
		if cas := trust.Succeed(old, r.status.Chain); !bytes.Equal(cas, old) {
			err := access.EditKubeconfig(cluster.LocationOfOrigin, func(file *api.Config) {
				if cluster := file.Clusters[name]; cluster != nil {
					cluster.CertificateAuthorityData, cluster.CertificateAuthority = cas, ""
				}
			})
			if err != nil {
				return err
			}
		}
	}
	return r.connect(ctx)
}

// content returns what a kubeconfig embeds, or else what is in the file that it names.
func content(embedded []byte, file string) []byte {
	if len(embedded) > 0 || file == "" {
		return embedded
	}
	text, _ := os.ReadFile(file) // The files of the context in use have just been read.
	return text
}

func (r *run) newCertificate(ctx context.Context) (pair pki.Pair, err error) {
	key, keyPEM, err := pki.NewKey()
	if err != nil {
		return pair, err
	}
	public, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		return pair, err
	}
	pair.Key = keyPEM
	if err := post(ctx, r.cluster.Client, CertificatePath, public, &pair.Cert); err != nil {
		return pair, fmt.Errorf("get a certificate of the new CA: %w", err)
	}
	return pair, nil
}
