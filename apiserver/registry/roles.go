package registry

import (
	"time"

	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/xebec-io/xebec/api/validation"
)

func roles() *Resource {
	return &Resource{
		Group: rbacv1.GroupName, Version: "v1", Kind: "Role", Name: "roles", Singular: "role", Namespaced: true,
		Prefix:         "roles",
		New:            func() Object { return &rbacv1.Role{} },
		NewList:        func() runtime.Object { return &rbacv1.RoleList{} },
		CreateOnUpdate: true,

		Validate:  typedWithOld(validation.Role),
		ValidName: validation.RBACName,

		Columns: creationColumns,
		Cells:   creationCells,
	}
}

func clusterRoles() *Resource {
	return &Resource{
		Group: rbacv1.GroupName, Version: "v1", Kind: "ClusterRole", Name: "clusterroles", Singular: "clusterrole",
		Prefix:         "clusterroles",
		New:            func() Object { return &rbacv1.ClusterRole{} },
		NewList:        func() runtime.Object { return &rbacv1.ClusterRoleList{} },
		CreateOnUpdate: true,

		Validate:  typedWithOld(validation.ClusterRole),
		ValidName: validation.RBACName,

		Columns: creationColumns,
		Cells:   creationCells,
	}
}

// creationColumns are Kubernetes' default columns for resources that define none.
var creationColumns = []metav1.TableColumnDefinition{
	nameColumn, {Name: "Created At", Type: "date", Description: metav1.ObjectMeta{}.SwaggerDoc()["creationTimestamp"]},
}

func creationCells(obj Object, _ time.Time) []any {
	return []any{obj.GetName(), obj.GetCreationTimestamp().UTC().Format(time.RFC3339)}
}
