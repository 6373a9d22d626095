package apiserver

import (
	"context"
	"time"

	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/xebec-io/xebec/apiserver/authz"
	"github.com/xebec-io/xebec/apiserver/cache"
	"github.com/xebec-io/xebec/apiserver/registry"
)

// authzLister implements authz.Cluster on the watch cache. A resource that is not served has no
// objects.
type authzLister struct {
	webhook func(authz.Attributes) (ok bool, reason string) // the webhook authorizer; may be nil
	kinds   map[schema.GroupResource]*cache.Kind

	roleBindings, clusterRoleBindings bindings
}

var _ authz.Cluster = (*authzLister)(nil)

func newAuthzLister(c *cache.Cache, resources []*registry.Resource) *authzLister {
	p := &authzLister{kinds: map[schema.GroupResource]*cache.Kind{}}
	for _, r := range resources {
		p.kinds[schema.GroupResource{Group: r.Group, Resource: r.Name}] = c.Kind(r)
	}
	p.roleBindings.kind = p.kinds[rbacv1.Resource("rolebindings")]
	p.clusterRoleBindings.kind = p.kinds[rbacv1.Resource("clusterrolebindings")]
	return p
}

// Object implements authz.Objects.
func (p *authzLister) Object(resource schema.GroupResource, namespace, name string) runtime.Object {
	kind := p.kinds[resource]
	if kind == nil {
		return nil
	}
	o := kind.Get(kind.Key(namespace, name))
	if o == nil {
		return nil
	}
	obj, _ := o.Decoded() // an undecodable object grants nothing; its readers get the error
	return obj
}

// Bound implements authz.Objects.
func (p *authzLister) Bound(node string, yield func(*corev1.Pod) bool) {
	pods := p.kinds[corev1.Resource("pods")]
	if pods == nil {
		return
	}
	for _, o := range pods.Indexed(node) {
		if obj, err := o.Decoded(); err == nil && !yield(obj.(*corev1.Pod)) {
			return
		}
	}
}

// Elsewhere implements authz.Cluster.
func (p *authzLister) Elsewhere(a authz.Attributes) (bool, string) {
	if p.webhook == nil {
		return false, ""
	}
	return p.webhook(a)
}

// Bindings implements authz.Policy.
func (p *authzLister) Bindings(namespace string) authz.Bindings {
	if namespace == "" {
		return p.clusterRoleBindings.in("")
	}
	return p.roleBindings.in(namespace)
}

// Rules implements authz.Policy.
func (p *authzLister) Rules(namespace string, role rbacv1.RoleRef) ([]rbacv1.PolicyRule, bool) {
	resource := "clusterroles"
	if role.Kind == "Role" {
		resource = "roles"
	}
	switch r := p.Object(rbacv1.Resource(resource), namespace, role.Name).(type) {
	case *rbacv1.Role:
		return r.Rules, true
	case *rbacv1.ClusterRole:
		return r.Rules, true
	}
	return nil, false
}

// allow authorizes a request. All authorization of requests goes through it.
func (s *Server) allow(ctx context.Context, a authz.Attributes) error {
	ok, reason := authz.Allowed(a, s.lister)
	if !ok && s.cache.Revision() == 0 { // the watch cache has not loaded the roles yet
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		if s.cache.Wait(ctx, 1) != nil {
			return apierrors.NewServiceUnavailable("the watch cache is not initialized yet")
		}
		ok, reason = authz.Allowed(a, s.lister)
	}
	if !ok {
		return forbidden(a, reason)
	}
	return nil
}
