package webhook

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	authorizationv1 "k8s.io/api/authorization/v1"
	authorizationv1beta1 "k8s.io/api/authorization/v1beta1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver/authz"
)

// Authorizer is the webhook authorizer. It sends a SubjectAccessReview for the requests that the
// cluster's own rules do not allow.
type Authorizer struct {
	reviewer        *Reviewer
	version         string
	allowed, denied time.Duration // how long responses are cached
	known           ttlCache[string, decision]
}

type decision struct {
	allowed bool
	reason  string
}

// Authorizer returns a webhook authorizer for a version of authorization.k8s.io: v1 or v1beta1.
func (r *Reviewer) Authorizer(version string, allowed, denied time.Duration) (*Authorizer, error) {
	if version != "v1" && version != "v1beta1" {
		return nil, fmt.Errorf("unsupported version %q of subject access reviews: it is v1 or v1beta1", version)
	}
	return &Authorizer{reviewer: r, version: version, allowed: allowed, denied: denied}, nil
}

// Allowed reports whether the webhook allows a request. If the call fails, the request is denied
// and the reason has the error.
func (r *Authorizer) Allowed(a authz.Attributes) (bool, string) {
	spec := authorizationv1.SubjectAccessReviewSpec{User: a.User.Name, UID: a.User.UID, Groups: a.User.Groups, Extra: map[string]authorizationv1.ExtraValue{}}
	for key, values := range a.User.Extra {
		spec.Extra[key] = values
	}
	if a.Resource == "" {
		spec.NonResourceAttributes = &authorizationv1.NonResourceAttributes{Path: a.Path, Verb: a.Verb}
	} else {
		spec.ResourceAttributes = &authorizationv1.ResourceAttributes{
			Namespace: a.Namespace, Verb: a.Verb, Group: a.Group, Version: "*", Resource: a.Resource, Subresource: a.Subresource, Name: a.Name,
		}
	}
	text, err := json.Marshal(spec)
	if err != nil {
		return false, err.Error()
	}
	key := string(text)
	if v, ok := r.known.get(key); ok {
		return v.allowed, v.reason
	}
	status, err := r.review(spec)
	if err != nil {
		return false, fmt.Sprintf("the authorization webhook call failed: %v", err)
	}
	v, lifetime := decision{status.Allowed, status.Reason}, r.denied
	if v.allowed {
		lifetime = r.allowed
	}
	if len(key) <= maxCacheKey {
		r.known.put(key, v, lifetime)
	}
	return v.allowed, v.reason
}

// maxCacheKey limits the size of reviews whose results are cached, because any client can request a
// path of a megabyte.
const maxCacheKey = 10_000

func (r *Authorizer) review(spec authorizationv1.SubjectAccessReviewSpec) (authorizationv1.SubjectAccessReviewStatus, error) {
	kind := metav1.TypeMeta{APIVersion: authorizationv1.GroupName + "/" + r.version, Kind: "SubjectAccessReview"}
	var request any = &authorizationv1.SubjectAccessReview{TypeMeta: kind, Spec: spec}
	if r.version == "v1beta1" { // v1beta1 has another JSON name for the groups
		old := &authorizationv1beta1.SubjectAccessReview{TypeMeta: kind, Spec: authorizationv1beta1.SubjectAccessReviewSpec{User: spec.User, UID: spec.UID, Groups: spec.Groups, Extra: map[string]authorizationv1beta1.ExtraValue{}}}
		for key, values := range spec.Extra {
			old.Spec.Extra[key] = authorizationv1beta1.ExtraValue(values)
		}
		if s := spec.ResourceAttributes; s != nil {
			old.Spec.ResourceAttributes = &authorizationv1beta1.ResourceAttributes{
				Namespace: s.Namespace, Verb: s.Verb, Group: s.Group, Version: s.Version, Resource: s.Resource, Subresource: s.Subresource, Name: s.Name,
			}
		}
		if s := spec.NonResourceAttributes; s != nil {
			old.Spec.NonResourceAttributes = &authorizationv1beta1.NonResourceAttributes{Path: s.Path, Verb: s.Verb}
		}
		request = old
	}
	var response authorizationv1.SubjectAccessReview // both versions have the same status
	err := r.reviewer.review(context.Background(), request, &response)
	return response.Status, err
}
