// Package grant keeps a placed RoleBinding or ClusterRoleBinding from granting more than its author
// may. A binding names its role, and a member's role of that name may permit more than the hub's.
// So the hub sends a [Limit] with the binding, and the agent does a [Check] before it writes it.
package grant

import (
	"context"
	"fmt"
	"slices"
	"strings"

	authenticationv1 "k8s.io/api/authentication/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/kubernetes"
	"k8s.io/component-helpers/auth/rbac/validation"

	api "github.com/xebec-io/xebec/internal/apis/federationapi"
)

// standard are the ClusterRoles that mean the same everywhere, although each cluster adds its own
// custom resources to them.
var standard = []string{"view", "edit", "admin"}

// Limit returns the rules of the hub's role. It returns nil if the object is no binding, the role is
// a standard one, or the author may bind it whatever its rules are.
func Limit(ctx context.Context, hub kubernetes.Interface, author authenticationv1.UserInfo, o *unstructured.Unstructured) (*api.Grant, error) {
	kind, name := roleOf(o)
	if o.GroupVersionKind().Group != rbacv1.GroupName || name == "" || kind == "ClusterRole" && slices.Contains(standard, name) {
		return nil, nil
	}
	review := &authorizationv1.SubjectAccessReview{Spec: authorizationv1.SubjectAccessReviewSpec{
		User: author.Username, UID: author.UID, Groups: author.Groups, Extra: map[string]authorizationv1.ExtraValue{},
		ResourceAttributes: &authorizationv1.ResourceAttributes{
			Verb: "bind", Group: rbacv1.GroupName, Resource: strings.ToLower(kind) + "s", Namespace: o.GetNamespace(), Name: name,
		},
	}}
	for key, values := range author.Extra {
		review.Spec.Extra[key] = authorizationv1.ExtraValue(values)
	}
	review, err := hub.AuthorizationV1().SubjectAccessReviews().Create(ctx, review, metav1.CreateOptions{})
	if err != nil || review.Status.Allowed {
		return nil, err
	}
	rules, err := rulesOf(ctx, hub, o)
	if apierrors.IsNotFound(err) {
		err = nil // It permits nothing.
	}
	return &api.Grant{Rules: rules}, err
}

// Check returns an error unless the member has the binding's role, and that is within the limit.
func Check(ctx context.Context, member kubernetes.Interface, limit *api.Grant, binding *unstructured.Unstructured) error {
	kind, name := roleOf(binding)
	rules, err := rulesOf(ctx, member, binding)
	if err != nil {
		return fmt.Errorf("read the member's %s %s (if it is missing, place it too): %w", kind, name, err)
	}
	if covered, _ := validation.Covers(limit.Rules, rules); !covered {
		return fmt.Errorf("the member's %s %s permits more than the hub's: use another name, or give the Placement's author the verb bind for it on the hub", kind, name)
	}
	return nil
}

func roleOf(binding *unstructured.Unstructured) (kind, name string) {
	ref, _, _ := unstructured.NestedStringMap(binding.Object, "roleRef")
	return ref["kind"], ref["name"]
}

func rulesOf(ctx context.Context, client kubernetes.Interface, binding *unstructured.Unstructured) ([]rbacv1.PolicyRule, error) {
	kind, name := roleOf(binding)
	if kind == "Role" {
		role, err := client.RbacV1().Roles(binding.GetNamespace()).Get(ctx, name, metav1.GetOptions{})
		if err != nil {
			return nil, err
		}
		return role.Rules, nil
	}
	role, err := client.RbacV1().ClusterRoles().Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return nil, err
	}
	return role.Rules, nil
}
