package relay

import (
	"errors"
	"net/url"
	"path"
	"slices"
	"strings"

	authorizationv1 "k8s.io/api/authorization/v1"

	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/internal/apis/logsapi"
	"github.com/xebec-io/xebec/internal/apis/metricsapi"
)

// permission is one that a user must have on the hub.
type permission = authorizationv1.ResourceAttributes

// everything is for the paths at which a member would decide by the user what to show. It sees only
// its agent, who may read all.
var everything = []permission{{Verb: "get", Group: "*", Resource: "*"}}

var errNotRelayed = errors.New("the hub relays only reads of objects and logs; use the member's own kubeconfig")

// required returns what a user must be allowed on the hub to GET a URL in a member, or an error if
// nobody may. federated reports whether a namespace is federated.
//
// A permission in a namespace counts only if that is federated. Any other namespace of the member is
// unrelated to the hub's of the same name, and needs the permission in all namespaces.
func required(u *url.URL, federated func(namespace string) bool) ([]permission, error) {
	query, err := url.ParseQuery(u.RawQuery)
	// The member must not understand a URL differently from this function.
	if err != nil || u.Path != path.Clean(u.Path) || strings.ContainsAny(u.Path, `%\`) {
		return nil, errNotRelayed
	}
	var p permission
	parts := strings.Split(strings.TrimPrefix(u.Path, "/"), "/")
	switch {
	case u.Path == "/version", parts[0] == "api" && len(parts) <= 2, parts[0] == "apis" && len(parts) <= 3:
		return nil, nil // discovery
	case u.Path == clusterapi.MastersPath, strings.HasPrefix(u.Path, "/apis/"+logsapi.GroupVersion+"/"), strings.HasPrefix(u.Path, "/apis/"+metricsapi.Group+"/"):
		return everything, nil
	case parts[0] == "api":
		p.Version, parts = parts[1], parts[2:]
	case parts[0] == "apis":
		p.Group, p.Version, parts = parts[1], parts[2], parts[3:]
	default:
		return nil, errNotRelayed
	}
	if parts[0] == "namespaces" && len(parts) > 1 {
		if p.Namespace = parts[1]; len(parts) > 2 {
			parts = parts[2:]
		}
	}
	if len(parts) > 3 || parts[0] == "watch" || parts[0] == "proxy" {
		return nil, errNotRelayed
	}
	parts = append(parts, "", "")
	p.Resource, p.Name, p.Subresource = parts[0], parts[1], parts[2]
	if !slices.Contains([]string{"", "log", "status", "scale"}, p.Subresource) {
		return nil, errNotRelayed
	}
	if p.Namespace == "" || !federated(p.Namespace) {
		if p.Group == "" && p.Resource == "secrets" {
			return nil, errors.New("the hub relays Secrets only in a federated namespace with objects placed in this member")
		}
		p.Namespace = ""
	}
	if p.Verb = "get"; p.Name == "" {
		p.Verb = "list"
	}
	list := []permission{p}
	if p.Verb = "watch"; query.Has("watch") {
		list = append(list, p)
	}
	return list, nil
}
