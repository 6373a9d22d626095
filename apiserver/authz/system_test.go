package authz

import (
	"math/rand"
	"path"
	"regexp"
	"strings"

	"github.com/xebec-io/xebec/apiserver/authn"
)

// randomSystemRequest returns a request from a cluster component, or from a user that has only half
// of a component's identity.
func randomSystemRequest(r *rand.Rand) Attributes {
	pick := func(words string) string { return one(r, strings.Split(words, ",")) }
	a := Attributes{
		User: &authn.User{
			Name:   pick("system:node:n1,system:node:n1,system:node:n2,n1,system:masters,system:kube-controller-manager,system:kube-proxy,system:anonymous"),
			Groups: []string{pick("system:nodes,system:nodes,system:masters,system:kube-controller-manager,system:authenticated,system:unauthenticated,xebec:in-process")},
		},
		Verb:      pick("get,list,watch,create,update,patch,delete,deletecollection"),
		Group:     pick(",,,example.com"),
		Namespace: pick(",shop,shop,other"),
		Name:      pick(",web,db,mounted,env,n1,n2"),
	}
	resource := pick("pods,pods/status,pods/exec,pods/ephemeralcontainers,secrets,configmaps,nodes,nodes/status,nodes/proxy,serviceaccounts/token")
	a.Resource, a.Subresource, _ = strings.Cut(resource, "/")
	return a
}

// systemRights lists the requests that need no role, as "verb resource namespace/name", given the
// pods of the tests.
var systemRights = map[string]*regexp.Regexp{
	"system:kube-proxy": regexp.MustCompile(`^((get|list|watch) nodes|(list|watch) pods) `),
	"system:node:n1": regexp.MustCompile(`^(create (nodes|pods) .*|((get|list|watch) nodes|(update|patch) nodes(/status)?) .*/n1` +
		`|((get|list|watch|delete) pods|(update|patch) pods/status|create serviceaccounts/token) shop/web` +
		`|(get|list|watch) (secrets shop/mounted|configmaps shop/env))$`),
	"system:node:n2": regexp.MustCompile(`^(create (nodes|pods) .*|((get|list|watch) nodes|(update|patch) nodes(/status)?) .*/n2` +
		`|((get|list|watch|delete) pods|(update|patch) pods/status) shop/db)$`),
}

func systemModel(a Attributes) bool {
	if a.User.In("system:masters") || a.User.Name == "system:kube-controller-manager" && a.User.In("xebec:in-process") {
		return true
	}
	rights := systemRights[a.User.Name]
	if rights == nil || a.Group != "" || strings.HasPrefix(a.User.Name, "system:node:") && !a.User.In("system:nodes") {
		return false
	}
	return rights.MatchString(a.Verb + " " + path.Join(a.Resource, a.Subresource) + " " + a.Namespace + "/" + a.Name)
}
