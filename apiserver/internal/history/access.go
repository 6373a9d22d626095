package history

import (
	"errors"
	"math"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/authz"
	"github.com/xebec-io/xebec/apiserver/internal/changelog"
)

// verbs are the permissions that a request needs for one object, and for a resource.
type verbs struct{ one, all string }

var (
	reading  = verbs{"get", "list"}
	deleting = verbs{"delete", "deletecollection"}
)

func (v verbs) on(name string) string {
	if name == "" {
		return v.all
	}
	return v.one
}

// hidden is the floor of a stream of which the user may see nothing.
const hidden kv.Revision = math.MaxInt64

// access remembers what the user of a request may see.
type access struct {
	user      *authn.User
	verbs     verbs
	decisions map[changelog.Stream]error
	floors    map[changelog.Stream]kv.Revision
	failure   error // of reading a namespace
}

// authorize rejects a request that could show nothing.
func (r *request) authorize() error {
	r.decisions, r.floors = map[changelog.Stream]error{}, map[changelog.Stream]kv.Revision{}
	history := schema.GroupResource{Resource: "history"}
	// A node may read the Secrets of its pods, but not what they once held. It has the add-ons' tokens too.
	if authz.BuiltIn(r.user) || strings.HasPrefix(r.user.Name, addOnUsers) {
		return apierrors.NewForbidden(history, "", errors.New("the cluster's components may not use it"))
	}
	if r.prefix != "" {
		return r.allowed(r.prefix, r.Namespace)
	}
	some := false
	for _, resource := range r.Table.View().Rows {
		// Every service account may list trust bundles.
		if resource.Prefix == "" || r.Namespace != "" && !resource.Namespaced || resource.Kind == "ClusterTrustBundle" || some && r.coverage.Restricted {
			continue
		}
		ok := r.allowed(resource.Prefix, r.Namespace) == nil
		some, r.coverage.Restricted = some || ok, r.coverage.Restricted || !ok
	}
	if !some {
		return apierrors.NewForbidden(history, "", errors.New("you may list nothing there: name a namespace or an object that you may read"))
	}
	return nil
}

// allowed authorizes the request for a resource in a namespace, or in all.
func (r *request) allowed(prefix, namespace string) error {
	key := changelog.Stream{Namespace: namespace, Prefix: prefix}
	err, known := r.decisions[key]
	if known {
		return err
	}
	resource := r.resourceOf(prefix)
	a := authz.Attributes{User: r.user, Group: resource.Group, Resource: resource.Resource, Namespace: namespace, Name: r.Name}
	if prefix == changelog.Namespaces {
		a.Name = r.Namespace
	}
	a.Verb = r.verbs.on(a.Name)
	r.decisions[key] = r.Authorize(r.ctx, a)
	return r.decisions[key]
}

// floor returns the first revision of a stream that the user may see.
func (r *request) floor(s changelog.Stream) kv.Revision {
	floor, known := r.floors[s]
	if !known {
		floor = r.findFloor(s)
		r.floors[s] = floor
	}
	return floor
}

// findFloor hides what happened before the namespace was created. A namespace of the same name may
// have been another tenant's, so only a permission for all namespaces reaches it.
func (r *request) findFloor(s changelog.Stream) kv.Revision {
	if r.allowed(s.Prefix, r.Namespace) != nil {
		return hidden
	}
	everywhere := r.allowed(s.Prefix, "") == nil
	if everywhere && (r.Earlier || s.Namespace == "" || s.Prefix == changelog.Namespaces) {
		return 0
	}
	namespace, err := r.view.Current(r.ctx, changelog.Stream{Prefix: changelog.Namespaces}, s.Namespace)
	if err != nil {
		r.failure = err
	}
	if err != nil || namespace.Value == nil && !everywhere {
		return hidden
	}
	return namespace.CreateRevision
}
