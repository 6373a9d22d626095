package dashboard

import (
	"fmt"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/addons/dashboard/internal/table"
	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/apis/relayapi"
)

func TestMembersOfAFederation(t *testing.T) {
	f := newFixture(t)
	p := f.as("admin")
	p.want(200, "/api/clusters", nil, "[]")
	p.want(404, "/api/user?cluster=east", nil)

	east := &fixture{T: t, api: apitest.Start(t)}
	east.create("{apiVersion: v1, kind: ConfigMap, metadata: {name: in-east}}")
	f.create("{apiVersion: v1, kind: ConfigMap, metadata: {name: on-hub}}")
	// The relay has tests of its own. This only routes as it does.
	target, err := url.Parse(east.api.HTTP(t).Host)
	f.must(err)
	const prefix = relayapi.Root + "/members/east/proxy"
	toEast := http.StripPrefix(prefix, &httputil.ReverseProxy{FlushInterval: -1, Rewrite: func(p *httputil.ProxyRequest) {
		p.SetURL(target)
		p.Out.Header.Del("Authorization")
	}})
	f.intercept.Store(new(func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path == relayapi.Root+"/members" {
			fmt.Fprint(w, `{"items": [{"metadata": {"name": "east"}, "healthy": true}]}`)
		} else if strings.HasPrefix(r.URL.Path, prefix) {
			toEast.ServeHTTP(w, r)
		}
		return strings.HasPrefix(r.URL.Path, relayapi.Root)
	}))

	p.want(200, "/api/clusters", nil, `"name":"east"`)
	p.want(200, "/api/user?cluster=east", nil, `"member":"east"`, `"name":"admin"`)
	p.list("kind=configmaps&namespace=default&cluster=east", table.View{Limit: 10}).awaitNames("in-east")
	p.list("kind=configmaps&namespace=default", table.View{Limit: 10}).awaitNames("on-hub")
	if rules := p.want(200, "/api/access?cluster=east", nil, `["get","list","watch"]`); strings.Contains(rules, `"create"`) {
		t.Errorf("a member's pages would offer changes: %s", rules)
	}
	p.want(404, "/api/user?cluster=west", nil)
}
