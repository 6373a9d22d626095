package registry

import (
	"strings"

	authenticationv1 "k8s.io/api/authentication/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/api/validation"
)

// review returns a create-only resource that is never stored. The response has the result in its
// status.
func review(group, kind string, make func() Object) *Resource {
	singular := strings.ToLower(kind)
	return &Resource{Group: group, Version: "v1", Kind: kind, Name: singular + "s", Singular: singular, New: make, Verbs: metav1.Verbs{"create"}}
}

// tokenReviews authenticate a token.
func tokenReviews() *Resource {
	return review(authenticationv1.GroupName, "TokenReview", func() Object { return &authenticationv1.TokenReview{} })
}

// selfSubjectReviews return the caller's identity.
func selfSubjectReviews() *Resource {
	return review(authenticationv1.GroupName, "SelfSubjectReview", func() Object { return &authenticationv1.SelfSubjectReview{} })
}

// subjectAccessReviews check a permission of any user.
func subjectAccessReviews() *Resource {
	r := review(authorizationv1.GroupName, "SubjectAccessReview", func() Object { return &authorizationv1.SubjectAccessReview{} })
	r.Validate = typedWithOld(validation.SubjectAccessReview)
	return r
}

// localSubjectAccessReviews check a permission within one namespace, so that they can be granted to
// its administrator.
func localSubjectAccessReviews() *Resource {
	r := review(authorizationv1.GroupName, "LocalSubjectAccessReview", func() Object { return &authorizationv1.LocalSubjectAccessReview{} })
	r.Namespaced = true
	r.Validate = typedWithOld(validation.LocalSubjectAccessReview)
	return r
}

// selfSubjectAccessReviews check a permission of the caller.
func selfSubjectAccessReviews() *Resource {
	r := review(authorizationv1.GroupName, "SelfSubjectAccessReview", func() Object { return &authorizationv1.SelfSubjectAccessReview{} })
	r.Validate = typedWithOld(validation.SelfSubjectAccessReview)
	return r
}

// selfSubjectRulesReviews list the caller's permissions in a namespace.
func selfSubjectRulesReviews() *Resource {
	return review(authorizationv1.GroupName, "SelfSubjectRulesReview", func() Object { return &authorizationv1.SelfSubjectRulesReview{} })
}
