package node

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/internal/kube/token"
	"github.com/xebec-io/xebec/internal/pki"
)

// cluster is an API server and what a kubelet needs to be trusted by it.
type cluster struct {
	kubernetes.Interface
	http       *rest.Config // for clients that upgrade connections
	kubeletTLS *tls.Config
	asKubelet  kubernetes.Interface // goes through cable
	cable      cable
}

func newCluster(t testing.TB) *cluster {
	t.Helper()
	now := time.Now()
	ca, err := pki.NewAuthority("test", now)
	if err != nil {
		t.Fatal(err)
	}
	issue := func(s pki.Subject) pki.Pair {
		pair, err := ca.Issue(s, now)
		if err != nil {
			t.Fatal(err)
		}
		return pair
	}
	certificate := func(s pki.Subject) tls.Certificate {
		c, err := issue(s).TLS()
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	issuer, err := token.NewIssuer("https://test", issue(pki.Subject{User: "service-accounts"}).Key)
	if err != nil {
		t.Fatal(err)
	}
	server := apitest.Start(t, func(c *apiserver.Config) {
		c.Tokens = issuer
		c.Authenticate = authn.Union(authn.InProcess, authn.ServiceAccount(issuer, func(context.Context, token.Binding) bool { return true }))
		c.Kubelet = &http.Transport{TLSClientConfig: &tls.Config{
			Certificates: []tls.Certificate{certificate(pki.Subject{User: "apiserver", Groups: []string{authn.Masters}})}, RootCAs: ca.Pool(),
		}}
	})
	c := &cluster{Interface: server, http: server.HTTP(t), kubeletTLS: &tls.Config{
		Certificates: []tls.Certificate{certificate(pki.Subject{User: "system:node:" + nodeName, IPs: []net.IP{net.IPv4(127, 0, 0, 1)}})}, ClientCAs: ca.Pool(),
	}}
	transport, err := rest.TransportFor(server.Rest)
	if err != nil {
		t.Fatal(err)
	}
	c.cable.next = transport
	c.cable.plug()
	if c.asKubelet, err = kubernetes.NewForConfigAndClient(server.Rest, &http.Client{Transport: &c.cable}); err != nil {
		t.Fatal(err)
	}
	// In a real cluster, a controller creates this ConfigMap.
	_, err = server.CoreV1().ConfigMaps("default").Create(t.Context(), &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Name: "kube-root-ca.crt"}, Data: map[string]string{"ca.crt": "a certificate"},
	}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return c
}
