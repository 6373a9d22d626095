package access

import (
	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/internal/pki"
)

// NewKubeconfig has one cluster, one user and one context, all of the same name.
func NewKubeconfig(name, server string, ca []byte, user pki.Pair) *api.Config {
	k := api.NewConfig()
	k.Clusters[name] = &api.Cluster{Server: server, CertificateAuthorityData: ca}
	k.AuthInfos[name] = &api.AuthInfo{ClientCertificateData: user.Cert, ClientKeyData: user.Key}
	k.Contexts[name] = &api.Context{Cluster: name, AuthInfo: name}
	k.CurrentContext = name
	return k
}

// ContextName is the current context in the admin.conf of a real master.
const ContextName = "xebec"

// AddContext adds a copy of the current context that leads to another address.
func AddContext(k *api.Config, suffix, address string) {
	name, entry := k.CurrentContext+"-"+suffix, k.Contexts[k.CurrentContext].DeepCopy()
	cluster := k.Clusters[entry.Cluster].DeepCopy()
	cluster.Server, entry.Cluster = "https://"+address, name
	k.Clusters[name], k.Contexts[name] = cluster, entry
}
