package node

import (
	"crypto/tls"
	"path/filepath"

	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/internal/pki"
)

// kubeletTLS returns the TLS configuration of the kubelet's port.
func (c Config) kubeletTLS() (*tls.Config, error) {
	own, err := pki.ReadTLS(c.CertDir, "kubelet")
	if err != nil {
		return nil, err
	}
	pool, err := pki.ReadPool(filepath.Join(c.CertDir, "ca.crt"))
	if err != nil {
		return nil, err
	}
	return &tls.Config{Certificates: []tls.Certificate{own}, ClientCAs: pool, MinVersion: tls.VersionTLS12}, nil
}

// client reaches the API through the balancer, as the holder of a certificate.
func (c Config) client(name string) (*kubernetes.Clientset, error) {
	return kubernetes.NewForConfig(&rest.Config{
		Host: "https://" + c.BalancerAddress,
		TLSClientConfig: rest.TLSClientConfig{
			CAFile: filepath.Join(c.CertDir, "ca.crt"), CertFile: filepath.Join(c.CertDir, name+".crt"), KeyFile: filepath.Join(c.CertDir, name+".key"),
		},
		QPS: 50, Burst: 100,
		ContentConfig: rest.ContentConfig{
			AcceptContentTypes: "application/vnd.kubernetes.protobuf,application/json", ContentType: "application/vnd.kubernetes.protobuf",
		},
	})
}
