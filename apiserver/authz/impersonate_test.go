package authz

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
)

func TestImpersonation(t *testing.T) {
	for _, tc := range []struct {
		headers string // "Name=value ..."
		as      string // name, groups, extra
		needs   string
	}{
		{"", "nobody", ""},
		{"User=anna", "anna [system:authenticated] map[]", "users//anna"},
		{"User=anna Group=dev Group=ops", "anna [dev ops system:authenticated] map[]", "users//anna groups//dev groups//ops"},
		{"User=anna Group=system:unauthenticated", "anna [system:unauthenticated] map[]", "users//anna groups//system:unauthenticated"},
		{"User=system:anonymous", "system:anonymous [system:unauthenticated] map[]", "users//system:anonymous"},
		{"User=system:serviceaccount:shop:web", "system:serviceaccount:shop:web [system:serviceaccounts system:serviceaccounts:shop system:authenticated] map[]", "serviceaccounts/shop/web"},
		{"User=system:serviceaccount:shop:web Group=dev", "system:serviceaccount:shop:web [dev system:authenticated] map[]", "serviceaccounts/shop/web groups//dev"},
		{"User=system:serviceaccount:odd", "system:serviceaccount:odd [system:authenticated] map[]", "users//system:serviceaccount:odd"},
		{"User=anna Extra-Scopes%2fOf=a Uid=7", "anna [system:authenticated] map[scopes/of:[a]]", "users//anna userextras/scopes/of//a uids//7"},
		{"Group=system:masters", "error", ""},
		{"Uid=7", "error", ""},
	} {
		h := http.Header{"Accept": {"x"}}
		for _, word := range strings.Fields(tc.headers) {
			name, value, _ := strings.Cut(word, "=")
			h.Add("Impersonate-"+name, value)
		}
		user, needs, err := Impersonation(h)
		as := "nobody"
		switch {
		case err != nil:
			as = "error"
		case user != nil:
			as = fmt.Sprint(user.Name, " ", user.Groups, " ", user.Extra)
		}
		var rights []string
		for _, a := range needs {
			if a.Verb != "impersonate" {
				t.Errorf("%s: needs the verb %q", tc.headers, a.Verb)
			}
			resource := a.Resource
			if a.Subresource != "" {
				resource += "/" + a.Subresource
			}
			rights = append(rights, resource+"/"+a.Namespace+"/"+a.Name)
		}
		if as != tc.as || !slices.Equal(rights, strings.Fields(tc.needs)) {
			t.Errorf("%s: as %s, needs %s", tc.headers, as, rights)
		}
		if StripImpersonationHeaders(h); len(h) != 1 {
			t.Errorf("%s: left %v", tc.headers, h)
		}
	}
}
