package validation

import (
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/api/validate/content"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	metav1validation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

// RBACName allows any valid path segment, because roles have names such as "system:node".
func RBACName(name string, _ bool) []string { return content.IsPathSegmentName(name) }

// Role validates a Role.
func Role(r, _ *rbacv1.Role) field.ErrorList { return policyRules(r.Rules, true) }

// ClusterRole validates a ClusterRole.
func ClusterRole(r, _ *rbacv1.ClusterRole) field.ErrorList {
	errs := policyRules(r.Rules, false)
	if r.AggregationRule == nil {
		return errs
	}
	selectors, at := r.AggregationRule.ClusterRoleSelectors, field.NewPath("aggregationRule", "clusterRoleSelectors")
	if len(selectors) == 0 {
		errs = append(errs, field.Required(at, "at least one clusterRoleSelector required if aggregationRule is non-nil"))
	}
	for i := range selectors {
		errs = append(errs, metav1validation.ValidateLabelSelector(&selectors[i], metav1validation.LabelSelectorValidationOptions{}, at.Index(i))...)
	}
	return errs
}

func policyRules(rules []rbacv1.PolicyRule, namespaced bool) (errs field.ErrorList) {
	for i := range rules {
		r, at := &rules[i], field.NewPath("rules").Index(i)
		if len(r.Verbs) == 0 {
			errs = append(errs, field.Required(at.Child("verbs"), ""))
		}
		if len(r.NonResourceURLs) > 0 {
			urls := at.Child("nonResourceURLs")
			if namespaced {
				errs = append(errs, field.Invalid(urls, r.NonResourceURLs, "namespaced rules cannot apply to non-resource URLs"))
			}
			if len(r.APIGroups)+len(r.Resources)+len(r.ResourceNames) > 0 {
				errs = append(errs, field.Invalid(urls, r.NonResourceURLs, "rules cannot apply to both regular resources and non-resource URLs"))
			}
			continue
		}
		if len(r.APIGroups) == 0 {
			errs = append(errs, field.Required(at.Child("apiGroups"), "resource rules must supply at least one api group"))
		}
		if len(r.Resources) == 0 {
			errs = append(errs, field.Required(at.Child("resources"), "resource rules must supply at least one resource"))
		}
	}
	return errs
}

// RoleBinding validates a RoleBinding. Its roleRef is immutable, so that a user who may bind one
// role cannot swap it for another.
func RoleBinding(b, old *rbacv1.RoleBinding) field.ErrorList {
	errs := append(roleRef(&b.RoleRef, "Role", "ClusterRole"), roleSubjects(b.Subjects, true)...)
	if old != nil {
		errs = append(errs, immutable(field.NewPath("roleRef"), b.RoleRef, old.RoleRef)...)
	}
	return errs
}

// ClusterRoleBinding validates a ClusterRoleBinding, with the same rules as RoleBinding.
func ClusterRoleBinding(b, old *rbacv1.ClusterRoleBinding) field.ErrorList {
	errs := append(roleRef(&b.RoleRef, "ClusterRole"), roleSubjects(b.Subjects, false)...)
	if old != nil {
		errs = append(errs, immutable(field.NewPath("roleRef"), b.RoleRef, old.RoleRef)...)
	}
	return errs
}

func roleRef(ref *rbacv1.RoleRef, kinds ...string) field.ErrorList {
	at := field.NewPath("roleRef")
	errs := append(supportedValue(at.Child("apiGroup"), ref.APIGroup, rbacv1.GroupName), supportedValue(at.Child("kind"), ref.Kind, kinds...)...)
	if ref.Name == "" {
		return append(errs, field.Required(at.Child("name"), ""))
	}
	return append(errs, invalid(at.Child("name"), ref.Name, RBACName(ref.Name, false))...)
}

func roleSubjects(list []rbacv1.Subject, namespaced bool) (errs field.ErrorList) {
	for i := range list {
		s, at := &list[i], field.NewPath("subjects").Index(i)
		errs = append(errs, required(at.Child("name"), s.Name)...)
		switch s.Kind {
		case rbacv1.ServiceAccountKind:
			if s.Name != "" {
				errs = append(errs, invalid(at.Child("name"), s.Name, apivalidation.ValidateServiceAccountName(s.Name, false))...)
			}
			errs = append(errs, supportedValue(at.Child("apiGroup"), s.APIGroup, "")...)
			if !namespaced {
				errs = append(errs, required(at.Child("namespace"), s.Namespace)...)
			}
		case rbacv1.UserKind, rbacv1.GroupKind:
			errs = append(errs, supportedValue(at.Child("apiGroup"), s.APIGroup, rbacv1.GroupName)...)
		default:
			errs = append(errs, field.NotSupported(at.Child("kind"), s.Kind, []string{rbacv1.ServiceAccountKind, rbacv1.UserKind, rbacv1.GroupKind}))
		}
	}
	return errs
}
