package differential

import (
	"net/http"
	"testing"
	"time"

	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/client"
	accounttoken "github.com/xebec-io/xebec/internal/kube/token"
	"github.com/xebec-io/xebec/internal/pki"
)

func startOurs(t *testing.T) *Server {
	s, _ := startOurAPI(t)
	return s
}

func startOurAPI(t *testing.T) (*Server, *apitest.Server) {
	authority, err := pki.NewAuthority("accounts", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	issuer, err := accounttoken.NewIssuer("https://kubernetes.default.svc", authority.Key)
	if err != nil {
		t.Fatal(err)
	}
	server := apitest.Start(t, func(c *apiserver.Config) { c.Tokens = issuer })
	admin := &authn.User{Name: "admin", UID: "admin", Groups: []string{authn.Masters, authn.Authenticated}}
	transport := client.InProcess(server.Handler(), admin).Transport
	return &Server{Client: &http.Client{Transport: transport}, URL: server.Rest.Host}, server
}
