package apiserver

import (
	"sync"
	"sync/atomic"

	rbacv1 "k8s.io/api/rbac/v1"

	"github.com/xebec-io/xebec/apiserver/authz"
	"github.com/xebec-io/xebec/apiserver/cache"
)

// bindings indexes the RoleBindings or the ClusterRoleBindings for the RBAC authorizer. A namespace
// is indexed on first use, and the whole index is dropped when any binding changes, so it is never
// staler than the watch cache.
type bindings struct {
	kind *cache.Kind // nil if the resource is not served
	last atomic.Pointer[indexedBindings]
}

type indexedBindings struct {
	state cache.State
	// namespaces maps a namespace to its authz.Bindings. It holds only namespaces that have
	// bindings, because any client can make up names.
	namespaces sync.Map
}

func (b *bindings) in(namespace string) authz.Bindings {
	if b.kind == nil {
		return authz.Bindings{}
	}
	indexed := b.last.Load()
	if indexed == nil || indexed.state.Since != b.kind.Since() {
		indexed = &indexedBindings{state: b.kind.State()}
		b.last.Store(indexed)
	}
	if known, ok := indexed.namespaces.Load(namespace); ok {
		return known.(authz.Bindings)
	}
	var all authz.Bindings
	indexed.state.Range(b.kind.Key(namespace, ""), "", func(o *cache.Object) bool {
		obj, _ := o.Decoded() // an undecodable binding grants nothing; its readers get the error
		switch binding := obj.(type) {
		case *rbacv1.RoleBinding:
			all.Add(namespace, binding.Subjects, binding.RoleRef)
		case *rbacv1.ClusterRoleBinding:
			all.Add("", binding.Subjects, binding.RoleRef)
		}
		return true
	})
	if all.Len() > 0 {
		indexed.namespaces.Store(namespace, all)
	}
	return all
}
