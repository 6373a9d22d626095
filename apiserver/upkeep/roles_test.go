package upkeep

import (
	"strings"
	"testing"

	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/api/validation"
)

func TestDefaultRolesAreValid(t *testing.T) {
	names := map[string]bool{}
	for _, r := range defaultRoles() {
		names[r.Name] = true
		if errs := validation.ClusterRole(r, nil); len(errs) > 0 {
			t.Errorf("role %s: %v", r.Name, errs)
		}
	}
	for _, b := range defaultBindings() {
		if errs := validation.ClusterRoleBinding(b, nil); len(errs) > 0 || !names[b.RoleRef.Name] {
			t.Errorf("binding %s: %v", b.Name, errs)
		}
	}
}

// The admin role includes the edit role, which includes the view role.
func TestDefaultRolesAggregate(t *testing.T) {
	sizes := map[string]int{}
	for _, r := range aggregate(defaultRoles()) {
		sizes[r.Name] = len(r.Rules)
	}
	view, edit, admin := len(viewRules()), len(editRules()), len(adminRules())
	if len(sizes) != 3 || sizes["view"] != view || sizes["edit"] != view+edit || sizes["admin"] != view+edit+admin {
		t.Errorf("numbers of rules: %v", sizes)
	}
}

func TestAggregate(t *testing.T) {
	// "a = x+y" is a role with the label a that aggregates those labelled x or y. "a: get" is a
	// role with the label a and its own rule.
	roles := func(lines ...string) (list []*rbacv1.ClusterRole) {
		for _, line := range lines {
			name, parts, aggregated := strings.Cut(line, " = ")
			r := &rbacv1.ClusterRole{}
			if aggregated {
				r.AggregationRule = &rbacv1.AggregationRule{}
				for label := range strings.SplitSeq(parts, "+") {
					r.AggregationRule.ClusterRoleSelectors = append(r.AggregationRule.ClusterRoleSelectors, metav1.LabelSelector{MatchLabels: map[string]string{label: ""}})
				}
			} else {
				name, parts, _ = strings.Cut(line, ": ")
				r.Rules = []rbacv1.PolicyRule{{Verbs: []string{parts}}}
			}
			r.Name, r.Labels = name, map[string]string{name: ""}
			list = append(list, r)
		}
		return list
	}
	for _, tc := range []struct {
		roles []*rbacv1.ClusterRole
		want  string
	}{
		{roles("a = x+y", "x: get", "y: list"), "a:get,list"},
		{roles("a = x", "b: get"), ""},
		{roles("a = b+x", "b = x+y", "x: get", "y: list"), "a:get,list b:get,list"},
		{roles("a = b", "b = c", "c = a+x", "x: get"), "a:get b:get c:get"},
		{roles("a = a", "b = a"), ""},
	} {
		var got []string
		for _, r := range aggregate(tc.roles) {
			var verbs []string
			for _, rule := range r.Rules {
				verbs = append(verbs, rule.Verbs...)
			}
			got = append(got, r.Name+":"+strings.Join(verbs, ","))
		}
		if strings.Join(got, " ") != tc.want {
			t.Errorf("got %q, want %q", got, tc.want)
		}
	}
}
