package apiserver_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/client"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

func TestControllerManagerIsNoAdministratorOverTheNetwork(t *testing.T) {
	s := apitest.Start(t, func(c *apiserver.Config) {
		c.Authenticate = authn.Union(authn.InProcess, func(r *http.Request) (*authn.User, error) {
			return &authn.User{Name: identity.ControllerManager, Groups: r.Header.Values("Group")}, nil
		})
	})
	const url = "http://master/api/v1/namespaces/default/pods/missing"
	for group, want := range map[string]int{authn.Authenticated: http.StatusForbidden, identity.InProcess: http.StatusUnauthorized} {
		request, response := httptest.NewRequest(http.MethodDelete, url, nil), httptest.NewRecorder()
		request.Header.Set("Group", group)
		if s.Handler().ServeHTTP(response, request); response.Code != want {
			t.Errorf("in group %s: status %d, want %d", group, response.Code, want)
		}
	}
	own := client.InProcess(s.Handler(), &authn.User{Name: identity.ControllerManager})
	response, err := own.Transport.RoundTrip(httptest.NewRequest(http.MethodDelete, url, nil))
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusNotFound {
		t.Errorf("in process: status %d, want 404", response.StatusCode)
	}
}
