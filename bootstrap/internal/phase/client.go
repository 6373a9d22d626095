//go:build linux && !client

package phase

import (
	"crypto/tls"
	"net/http"
	"path/filepath"
	"time"

	utilnet "k8s.io/apimachinery/pkg/util/net"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

// Client connects to the master at host:port with a certificate from dir, or anonymously if its name
// is empty. It follows renewals, since a wait may outlast a certificate, and bypasses HTTP proxies.
// All clients that are made from the configuration share its transport.
func Client(master, dir, certificate string) (*kubernetes.Clientset, *rest.Config, error) {
	cas, err := pki.OpenBundle(filepath.Join(dir, certs.ClusterCA+".crt"))
	if err != nil {
		return nil, nil, err
	}
	var own *pki.Reloader
	if certificate != "" {
		if own, err = pki.NewReloader(filepath.Join(dir, certificate+".crt"), filepath.Join(dir, certificate+".key")); err != nil {
			return nil, nil, err
		}
	}
	config := &rest.Config{
		Host: "https://" + master, Timeout: 10 * time.Second, QPS: -1,
		Transport: cas.Transport(own, func(c *tls.Config) *http.Transport {
			c.ServerName = identity.APIServerName
			return utilnet.SetTransportDefaults(&http.Transport{TLSClientConfig: c, Proxy: http.ProxyURL(nil)})
		}),
	}
	k, err := kubernetes.NewForConfig(config)
	return k, config, err
}

// closeConnections ends a client that Client returned.
func closeConnections(k *kubernetes.Clientset) {
	utilnet.CloseIdleConnectionsFor(k.RESTClient().(*rest.RESTClient).Client.Transport)
}
