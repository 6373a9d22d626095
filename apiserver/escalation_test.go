package apiserver_test

import (
	"context"
	"strings"
	"testing"

	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/client"
)

// A namespace's administrator can grant access to others, but not beyond their own permissions.
func TestNobodyGivesMoreThanHeHas(t *testing.T) {
	s := apitest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if err := bind(t, ctx, s, "default", "admin", "anna"); err != nil {
		t.Fatal(err)
	}
	anna := as(s, "anna")
	eventually(t, ctx, func() error { return bind(t, ctx, anna, "default", "edit", "ben") })
	refused := func(what string, err error) {
		t.Helper()
		if !apierrors.IsForbidden(err) || !strings.Contains(err.Error(), "is attempting to grant RBAC permissions not currently held") {
			t.Errorf("%s: %v", what, err)
		}
	}
	refused("a binding to cluster-admin", bind(t, ctx, anna, "default", "cluster-admin", "ben"))

	roles := anna.RbacV1().Roles("default")
	role := &rbacv1.Role{ObjectMeta: metav1.ObjectMeta{Name: "r"}, Rules: []rbacv1.PolicyRule{{Verbs: []string{"get"}, APIGroups: []string{""}, Resources: []string{"pods"}}}}
	if err := second(roles.Create(ctx, role, metav1.CreateOptions{})); err != nil {
		t.Fatal(err)
	}
	refused("a patch", second(roles.Patch(ctx, "r", types.JSONPatchType, []byte(`[{"op":"replace","path":"/rules/0/resources","value":["*"]}]`), metav1.PatchOptions{})))
	role.Rules[0].Verbs = []string{"*"}
	refused("an update", second(roles.Update(ctx, role, metav1.UpdateOptions{})))
	role.Name = "new"
	refused("an update that creates", second(roles.Update(ctx, role, metav1.UpdateOptions{})))
	refused("a creation", second(roles.Create(ctx, role, metav1.CreateOptions{})))
}

// kubectl --as: an impersonating user has exactly the permissions of the impersonated user.
func TestImpersonation(t *testing.T) {
	s := apitest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if err := bind(t, ctx, s, "default", "edit", "anna"); err != nil {
		t.Fatal(err)
	}
	acting := func(user *authn.User, as string, groups ...string) kubernetes.Interface {
		config := client.InProcess(s.Handler(), user)
		config.Impersonate = rest.ImpersonationConfig{UserName: as, Groups: groups}
		return kubernetes.NewForConfigOrDie(config)
	}
	master := &authn.User{Name: "admin", Groups: []string{authn.Masters, authn.Authenticated}}
	anna := &authn.User{Name: "anna", Groups: []string{authn.Authenticated}}
	list := func(by kubernetes.Interface, namespace string) error {
		return second(by.CoreV1().ConfigMaps(namespace).List(ctx, metav1.ListOptions{}))
	}
	eventually(t, ctx, func() error { return list(acting(master, "anna"), "default") })
	for _, tc := range []struct {
		name string
		err  error
		want string
	}{
		{"a master as anna", list(acting(master, "anna"), "kube-system"), `User "anna" cannot list resource "configmaps"`},
		{"anna as a master", list(acting(anna, "admin", authn.Masters), "default"), `User "anna" cannot impersonate resource "users"`},
		{"anna as an account of her namespace", list(acting(anna, "system:serviceaccount:default:web"), "default"), `User "system:serviceaccount:default:web" cannot list`},
		{"anna as another account", list(acting(anna, "system:serviceaccount:kube-system:web"), "default"), `User "anna" cannot impersonate resource "serviceaccounts"`},
		{"anna as an account and master", list(acting(anna, "system:serviceaccount:default:web", authn.Masters), "default"), `User "anna" cannot impersonate resource "groups"`},
	} {
		if !apierrors.IsForbidden(tc.err) || !strings.Contains(tc.err.Error(), tc.want) {
			t.Errorf("%s: %v", tc.name, tc.err)
		}
	}
}
