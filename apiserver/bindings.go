package apiserver

import (
	"sync"
	"sync/atomic"

	rbacv1 "k8s.io/api/rbac/v1"

	"github.com/xebec-io/xebec/apiserver/authz"
	"github.com/xebec-io/xebec/apiserver/cache"
)

// bindings are the RoleBindings, or the ClusterRoleBindings, as authorization wants them. Those of a namespace are indexed when they are first asked
// for, and forgotten when any object of the kind changes: they are never older than the cache.
type bindings struct {
	kind *cache.Kind // nil: not served
	last atomic.Pointer[indexedBindings]
}

type indexedBindings struct {
	state      cache.State
	namespaces sync.Map // of authz.Bindings; only those that have some, because anybody can make up names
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
		obj, _ := o.Decoded() // one that cannot be read allows nothing; who reads it is told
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
