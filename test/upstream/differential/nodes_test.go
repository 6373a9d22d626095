//go:build differential

package differential

import (
	_ "embed"
	"net/http"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	authorizationv1 "k8s.io/api/authorization/v1"
	"sigs.k8s.io/yaml"
)

//go:embed testdata/node.yaml
var objectsOfNode string

// restricted is what the reference's authorizer allows a node on any object, and leaves to
// NodeRestriction. Xebec's allows it only on the node's own objects.
var restricted = regexp.MustCompile(`^((update|patch) (nodes|nodes/status|pods/status)|delete pods|create pods/eviction)$`)

// A node has the permissions that the reference's Node authorizer gives it, on its own objects,
// another node's, and unrelated ones.
func TestRightsOfNodes(t *testing.T) {
	v := &values{namespace: "shop"}
	ours, theirs := startOurs(t), startReference(t, *reference)
	for _, s := range []*Server{ours, theirs} {
		if err := s.prepare(t.Context(), v); err != nil {
			t.Fatal(err)
		}
		for _, node := range []string{"north", "south"} {
			var all []struct {
				Path   string
				Object object
			}
			if err := yaml.Unmarshal([]byte(strings.ReplaceAll(objectsOfNode, "$NODE", node)), &all); err != nil {
				t.Fatal(err)
			}
			for _, o := range all {
				post(t, s, v, o.Path, o.Object)
			}
		}
	}
	may := func(s *Server, a *authorizationv1.ResourceAttributes) bool {
		spec := authorizationv1.SubjectAccessReviewSpec{User: "system:node:north", Groups: []string{"system:nodes"}, ResourceAttributes: a}
		return post(t, s, v, "/apis/authorization.k8s.io/v1/subjectaccessreviews", object{"spec": spec})["status"].(object)["allowed"] == true
	}
	questions, allowed, stricter := questionsOfNodes(), 0, 0
	settled := time.Now().Add(30 * time.Second) // both learn of the objects from caches
	for _, a := range questions {
		own := a.Name == "north" && a.Namespace != "kube-node-lease"
		if !own && restricted.MatchString(a.Verb+" "+path.Join(a.Resource, a.Subresource)) {
			if stricter++; may(ours, &a) {
				t.Errorf("%s is allowed", text(a))
			}
			continue
		}
		got, want := may(ours, &a), may(theirs, &a)
		for got != want && time.Now().Before(settled) {
			got, want = may(ours, &a), may(theirs, &a)
		}
		if got != want {
			t.Errorf("%s: %v, the reference says %v", text(a), got, want)
		} else if got {
			allowed++
		}
	}
	t.Logf("%d decisions were compared, %d of them allow; %d more are stricter here", len(questions)-stricter, allowed, stricter)
}

func questionsOfNodes() (all []authorizationv1.ResourceAttributes) {
	subresources := map[string][]string{"pods": {"eviction", "exec", "log", "binding"}, "nodes": {"proxy"}, "serviceaccounts": {"token"}}
	own := &authorizationv1.FieldSelectorAttributes{RawSelector: "spec.nodeName=north"}
	for _, k := range slices.Concat(kinds, []kind{
		{group: "authentication.k8s.io", resource: "tokenreviews", cluster: true},
		{group: "authorization.k8s.io", resource: "subjectaccessreviews", cluster: true},
		{group: "authorization.k8s.io", resource: "localsubjectaccessreviews"},
	}) {
		for _, subresource := range append(subresources[k.resource], "", "status") {
			if k.resource == "leases" && subresource != "" {
				continue // there is none, and the reference does not look
			}
			for verb := range strings.FieldsSeq("get list watch create update patch delete deletecollection") {
				for _, a := range []authorizationv1.ResourceAttributes{
					{}, {FieldSelector: own}, {Namespace: "shop", Name: "north"}, {Namespace: "shop", Name: "south"}, {Namespace: "shop", Name: "other"},
					{Namespace: "kube-node-lease", Name: "north"}, {Namespace: "kube-node-lease", Name: "south"},
				} {
					a.Verb, a.Group, a.Resource, a.Subresource = verb, k.group, k.resource, subresource
					if k.cluster {
						a.Namespace = ""
					}
					if !slices.Contains(all, a) {
						all = append(all, a)
					}
				}
			}
		}
	}
	return all
}

func post(t *testing.T, s *Server, v *values, path string, o object) object {
	t.Helper()
	a, err := s.ask(t.Context(), Request{Method: http.MethodPost, Path: path, Body: text(o)}, v)
	if err != nil || a.Code != http.StatusCreated {
		t.Fatalf("%s: %v, %v", path, a, err)
	}
	return a.Body.(object)
}
