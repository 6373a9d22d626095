package calltest

import (
	"crypto/rand"
	"net/http"
	"testing"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/client"
)

// REST returns the configuration of a client that calls the handler as an administrator.
func REST(h http.Handler) *rest.Config {
	return client.InProcess(h, &authn.User{Name: "admin", Groups: []string{authn.Masters}})
}

// Kubeconfig is REST for code that reads a kubeconfig, which can then run under testing/synctest.
// Its cluster and its user are named "test". The user's auth provider replaces the transport.
func Kubeconfig(t testing.TB, h http.Handler) *api.Config {
	name := rand.Text()
	err := rest.RegisterAuthProviderPlugin(name, func(string, map[string]string, rest.AuthProviderConfigPersister) (rest.AuthProvider, error) {
		return provider{REST(h).Transport}, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return &api.Config{
		Clusters:       map[string]*api.Cluster{"test": {Server: "https://in-process.invalid"}},
		AuthInfos:      map[string]*api.AuthInfo{"test": {AuthProvider: &api.AuthProviderConfig{Name: name}}},
		Contexts:       map[string]*api.Context{"test": {Cluster: "test", AuthInfo: "test"}},
		CurrentContext: "test",
	}
}

type provider struct{ transport http.RoundTripper }

func (p provider) WrapTransport(http.RoundTripper) http.RoundTripper { return p.transport }
func (provider) Login() error                                        { return nil }
