package registry

import (
	"strings"
	"time"

	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/xebec-io/xebec/api/defaults"
	"github.com/xebec-io/xebec/api/validation"
)

func roleBindings() *Resource {
	return &Resource{
		Group: rbacv1.GroupName, Version: "v1", Kind: "RoleBinding", Name: "rolebindings", Singular: "rolebinding", Namespaced: true,
		Prefix:         "rolebindings",
		New:            func() Object { return &rbacv1.RoleBinding{} },
		NewList:        func() runtime.Object { return &rbacv1.RoleBindingList{} },
		CreateOnUpdate: true,

		Default:   mutator(defaults.RoleBinding),
		Validate:  typedWithOld(validation.RoleBinding),
		ValidName: validation.RBACName,

		Columns: bindingColumns("roleBinding", rbacv1.RoleBinding{}.SwaggerDoc()["roleRef"]),
		Cells: cells(func(b *rbacv1.RoleBinding, now time.Time) []any {
			return bindingCells(&b.ObjectMeta, b.RoleRef, b.Subjects, now)
		}),
	}
}

func clusterRoleBindings() *Resource {
	return &Resource{
		Group: rbacv1.GroupName, Version: "v1", Kind: "ClusterRoleBinding", Name: "clusterrolebindings", Singular: "clusterrolebinding",
		Prefix:         "clusterrolebindings",
		New:            func() Object { return &rbacv1.ClusterRoleBinding{} },
		NewList:        func() runtime.Object { return &rbacv1.ClusterRoleBindingList{} },
		CreateOnUpdate: true,

		Default:   mutator(defaults.ClusterRoleBinding),
		Validate:  typedWithOld(validation.ClusterRoleBinding),
		ValidName: validation.RBACName,

		Columns: bindingColumns("clusterRoleBinding", rbacv1.ClusterRoleBinding{}.SwaggerDoc()["roleRef"]),
		Cells: cells(func(b *rbacv1.ClusterRoleBinding, now time.Time) []any {
			return bindingCells(&b.ObjectMeta, b.RoleRef, b.Subjects, now)
		}),
	}
}

func bindingColumns(kind, role string) []metav1.TableColumnDefinition {
	return []metav1.TableColumnDefinition{
		nameColumn, column("Role", role), ageColumn,
		wide(column("Users", "Users in the "+kind)), wide(column("Groups", "Groups in the "+kind)), wide(column("ServiceAccounts", "ServiceAccounts in the "+kind)),
	}
}

func bindingCells(meta *metav1.ObjectMeta, role rbacv1.RoleRef, subjects []rbacv1.Subject, now time.Time) []any {
	var users, groups, accounts []string
	for _, s := range subjects {
		switch s.Kind {
		case rbacv1.UserKind:
			users = append(users, s.Name)
		case rbacv1.GroupKind:
			groups = append(groups, s.Name)
		case rbacv1.ServiceAccountKind:
			accounts = append(accounts, s.Namespace+"/"+s.Name)
		}
	}
	return []any{
		meta.Name, role.Kind + "/" + role.Name, age(meta.CreationTimestamp.Time, now),
		strings.Join(users, ", "), strings.Join(groups, ", "), strings.Join(accounts, ", "),
	}
}
