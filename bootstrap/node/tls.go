package node

import (
	"crypto/tls"
	"net"
	"net/http"
	"time"

	utilnet "k8s.io/apimachinery/pkg/util/net"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/internal/kube/nodeview"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

// kubeletTLS returns the TLS configuration of the kubelet's port.
func (n *node) kubeletTLS() *tls.Config {
	return n.cas.VerifyClients(&tls.Config{GetCertificate: n.certificates[certs.Kubelet].GetCertificate, MinVersion: tls.VersionTLS12})
}

// client reaches the API at host:port, as the holder of a certificate. The proxy's watches of all
// Nodes, pods and EndpointSlices get only the fields of package nodeview.
func (n *node) client(address, name string) (*kubernetes.Clientset, error) {
	config := &rest.Config{
		Host: "https://" + address,
		Transport: n.cas.Transport(n.certificates[name], func(config *tls.Config) *http.Transport {
			config.ServerName, config.VerifyConnection = identity.APIServerName, n.noteIssuer
			// The defaults add HTTP/2 with health checks, and an idle timeout.
			return utilnet.SetTransportDefaults(&http.Transport{
				TLSClientConfig: config,
				DialContext:     (&net.Dialer{Timeout: 5 * time.Second}).DialContext,
			})
		}),
		QPS: 50, Burst: 100,
		ContentConfig: rest.ContentConfig{
			AcceptContentTypes: "application/vnd.kubernetes.protobuf,application/json", ContentType: "application/vnd.kubernetes.protobuf",
		},
	}
	if name == certs.Proxy {
		config.Wrap(nodeview.Transport)
	}
	return kubernetes.NewForConfig(config)
}
