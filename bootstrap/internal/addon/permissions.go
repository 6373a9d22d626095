package addon

import (
	"context"
	"reflect"
	"slices"

	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/util/retry"

	"github.com/xebec-io/xebec/internal/kube/manifest"
)

func isRole(o *unstructured.Unstructured) bool {
	return o.GetKind() == "ClusterRole" || o.GetKind() == "Role"
}

// isPinned reports whether the administrator has taken over a role or policy, with the annotation that
// Kubernetes has for its default roles.
func isPinned(o metav1.Object) bool {
	return o.GetAnnotations()[rbacv1.AutoUpdateAnnotationKey] == "false"
}

// addRules takes no rule away, because old and new pods run side by side.
func addRules(ctx context.Context, client dynamic.Interface, o *unstructured.Unstructured) error {
	if err := create(ctx, client, o); err != nil {
		return err
	}
	return edit(ctx, client, o, func(role *unstructured.Unstructured) {
		rules, _ := role.Object["rules"].([]any)
		want, _ := o.Object["rules"].([]any)
		for _, rule := range want {
			if !slices.ContainsFunc(rules, func(old any) bool { return reflect.DeepEqual(old, rule) }) {
				rules = append(rules, rule)
			}
		}
		role.Object["rules"] = rules
	})
}

// setRules gives a role exactly the manifest's rules, if it exists.
func setRules(ctx context.Context, client dynamic.Interface, o *unstructured.Unstructured) error {
	return ignoreNotFound(edit(ctx, client, o, func(role *unstructured.Unstructured) {
		if !isPinned(role) {
			role.Object["rules"] = o.Object["rules"]
		}
	}))
}

func setPolicy(ctx context.Context, client dynamic.Interface, o *unstructured.Unstructured) error {
	if err := create(ctx, client, o); err != nil {
		return err
	}
	return edit(ctx, client, o, func(policy *unstructured.Unstructured) {
		if !isPinned(policy) {
			policy.Object["spec"] = o.Object["spec"]
		}
	})
}

// edit changes the cluster's copy of a manifest's object.
func edit(ctx context.Context, client dynamic.Interface, o *unstructured.Unstructured, change func(*unstructured.Unstructured)) error {
	kind := manifest.Client(client, o)
	return retry.RetryOnConflict(retry.DefaultBackoff, func() error {
		current, err := kind.Get(ctx, o.GetName(), metav1.GetOptions{})
		if err == nil {
			change(current)
			_, err = kind.Update(ctx, current, metav1.UpdateOptions{FieldManager: fieldManager})
		}
		return err
	})
}
