package access

import (
	"net/netip"

	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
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
	SetServer(cluster, address)
	entry.Cluster = name
	k.Clusters[name], k.Contexts[name] = cluster, entry
}

// SetServer points a cluster at host:port. A master at an IP address is verified by name, because a
// worker that gets the address later also gets a certificate for it from the same CA.
func SetServer(c *api.Cluster, address string) {
	c.Server = "https://" + address
	if a, err := netip.ParseAddrPort(address); err == nil && !a.Addr().IsLoopback() && len(c.CertificateAuthorityData) > 0 {
		c.TLSServerName = identity.APIServerName
	} else if c.TLSServerName == identity.APIServerName {
		c.TLSServerName = ""
	}
}
