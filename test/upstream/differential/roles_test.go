//go:build differential

package differential

import (
	"encoding/json"
	"fmt"
	"testing"

	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/component-helpers/auth/rbac/validation"
)

// The roles and bindings of a new cluster grant the same permissions as the reference's, however
// their rules are split.
func TestDefaultRoles(t *testing.T) {
	server := startOurs(t)
	theirs, ours := grants(t, startReference(t, *reference)), grants(t, server)
	for _, grant := range sets.List(theirs.Difference(ours)) {
		t.Errorf("missing: %s", grant)
	}
	for _, grant := range sets.List(ours.Difference(theirs)) {
		t.Errorf("too much: %s", grant)
	}
	t.Logf("%d grants were compared", theirs.Len())
}

// grants has a line for each single thing that a role allows, for each binding, and for each of its
// subjects.
func grants(t *testing.T, s *Server) sets.Set[string] {
	all := sets.New[string]()
	for _, resource := range []string{"clusterroles", "clusterrolebindings", "roles", "rolebindings"} {
		resp, err := s.Client.Get(s.URL + "/apis/rbac.authorization.k8s.io/v1/" + resource)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		var list struct {
			Items []struct {
				Metadata        metav1.ObjectMeta
				Rules           []rbacv1.PolicyRule
				AggregationRule *rbacv1.AggregationRule
				RoleRef         rbacv1.RoleRef
				Subjects        []rbacv1.Subject
			}
		}
		if err := json.NewDecoder(resp.Body).Decode(&list); err != nil {
			t.Fatal(err)
		}
		for _, o := range list.Items {
			name := fmt.Sprintf("%s %s/%s", resource, o.Metadata.Namespace, o.Metadata.Name)
			all.Insert(name + " " + text(o.RoleRef))
			for _, subject := range o.Subjects {
				all.Insert(name + " " + text(subject))
			}
			if o.AggregationRule != nil {
				continue // the reference leaves its rules to a controller
			}
			for _, rule := range o.Rules {
				for _, single := range validation.BreakdownRule(rule) {
					all.Insert(name + " " + text(single))
				}
			}
		}
	}
	return all
}
