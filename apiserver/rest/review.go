package rest

import (
	"fmt"
	"net/http"

	authenticationv1 "k8s.io/api/authentication/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metav1validation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/authz"
)

// review serves the token, access and rules reviews. It responds with the request object and the
// result in its status.
func (c *call) review() error {
	if c.resource.Namespaced && c.Namespace == "" {
		return noRoute(http.StatusNotFound)
	}
	if onlyTables(c.r.Header.Get("Accept")) { // a review has no columns
		return notAcceptable(false)
	}
	o := &metav1.CreateOptions{}
	if err := decodeOptions(c.query, o, metav1validation.ValidateCreateOptions); err != nil {
		return err
	}
	obj, err := c.decodeObject(o.FieldValidation)
	if err != nil {
		return err
	}
	if c.resource.Namespaced && obj.GetNamespace() == "" {
		obj.SetNamespace(c.Namespace)
	}
	if obj.GetNamespace() != c.Namespace {
		return apierrors.NewBadRequest("the namespace of the provided object does not match the namespace sent on the request")
	}
	if c.resource.Validate != nil {
		if errs := c.resource.Validate(obj, nil); len(errs) > 0 {
			return apierrors.NewInvalid(c.kind().GroupKind(), "", errs)
		}
	}
	if err := c.api.Cache.Wait(c.context(), 1); err != nil { // wait until the roles are loaded
		return err
	}
	user := authn.UserFrom(c.context())
	switch r := obj.(type) {
	case *authenticationv1.SelfSubjectReview:
		r.CreationTimestamp, r.Status.UserInfo = metav1.Now(), user.Info()
	case *authenticationv1.TokenReview:
		err = c.reviewToken(r)
	case *authorizationv1.SelfSubjectAccessReview:
		r.Status = c.access(user, r.Spec.ResourceAttributes, r.Spec.NonResourceAttributes)
	case *authorizationv1.SubjectAccessReview:
		r.Status = c.access(subject(&r.Spec), r.Spec.ResourceAttributes, r.Spec.NonResourceAttributes)
	case *authorizationv1.LocalSubjectAccessReview:
		r.Status = c.access(subject(&r.Spec), r.Spec.ResourceAttributes, r.Spec.NonResourceAttributes)
	case *authorizationv1.SelfSubjectRulesReview:
		err = c.reviewRules(user, r)
	default:
		err = fmt.Errorf("unsupported review kind %s", c.resource.Kind)
	}
	if err != nil {
		return err
	}
	return c.value(http.StatusCreated, obj, c.kind())
}

func subject(spec *authorizationv1.SubjectAccessReviewSpec) *authn.User {
	u := &authn.User{Name: spec.User, UID: spec.UID, Groups: spec.Groups, Extra: map[string][]string{}}
	for key, values := range spec.Extra {
		u.Extra[key] = values
	}
	return u
}

// access authorizes the request that the attributes describe, on behalf of the user.
func (c *call) access(u *authn.User, resource *authorizationv1.ResourceAttributes, path *authorizationv1.NonResourceAttributes) (status authorizationv1.SubjectAccessReviewStatus) {
	a := authz.Attributes{User: u}
	if path != nil {
		a.Verb, a.Path = path.Verb, path.Path
	} else {
		a.Verb, a.Group, a.Resource, a.Subresource = resource.Verb, resource.Group, resource.Resource, resource.Subresource
		a.Namespace, a.Name = resource.Namespace, resource.Name
		a.FieldSelector = exactFields(resource.FieldSelector)
	}
	status.Allowed, status.Reason = authz.Allowed(a, c.api.Policy)
	return status
}

// exactFields returns the exact matches of a field selector. No authorization rule looks at other
// requirements.
func exactFields(s *authorizationv1.FieldSelectorAttributes) map[string]string {
	exact := map[string]string{}
	if s == nil {
		return exact
	}
	for _, r := range s.Requirements {
		if r.Operator == metav1.FieldSelectorOpIn && len(r.Values) == 1 {
			exact[r.Key] = r.Values[0]
		}
	}
	if selector, err := fields.ParseSelector(s.RawSelector); err == nil {
		for _, r := range selector.Requirements() {
			if value, ok := selector.RequiresExactMatch(r.Field); ok {
				exact[r.Field] = value
			}
		}
	}
	return exact
}

func (c *call) reviewRules(u *authn.User, r *authorizationv1.SelfSubjectRulesReview) error {
	if r.Spec.Namespace == "" {
		return apierrors.NewBadRequest("no namespace on request")
	}
	status := authorizationv1.SubjectRulesReviewStatus{ResourceRules: []authorizationv1.ResourceRule{}, NonResourceRules: []authorizationv1.NonResourceRule{}}
	for rule := range authz.RulesOf(u, r.Spec.Namespace, c.api.Policy) {
		if len(rule.NonResourceURLs) > 0 {
			status.NonResourceRules = append(status.NonResourceRules, authorizationv1.NonResourceRule{Verbs: rule.Verbs, NonResourceURLs: rule.NonResourceURLs})
			continue
		}
		status.ResourceRules = append(status.ResourceRules, authorizationv1.ResourceRule{
			Verbs: rule.Verbs, APIGroups: rule.APIGroups, Resources: rule.Resources, ResourceNames: rule.ResourceNames,
		})
	}
	if authz.BuiltIn(u) {
		status.Incomplete, status.EvaluationError = true, "the user is a cluster component with built-in permissions that no role lists"
	}
	r.Spec, r.Status = authorizationv1.SelfSubjectRulesReviewSpec{}, status
	return nil
}

// reviewToken authenticates a synthetic request that carries only the token.
func (c *call) reviewToken(r *authenticationv1.TokenReview) error {
	if r.Spec.Token == "" {
		return apierrors.NewBadRequest("token is required for TokenReview in authentication")
	}
	ctx := authn.WithAudiences(authn.WithUser(c.context(), nil), r.Spec.Audiences)
	bare := (&http.Request{Header: http.Header{"Authorization": {"Bearer " + r.Spec.Token}}}).WithContext(ctx)
	user, err := c.api.Authenticate(bare)
	switch {
	case err != nil:
		r.Status.Error = err.Error()
	case user == nil || user == authn.Anonymous:
		r.Status.Error = "invalid bearer token"
	case len(r.Spec.Audiences) > 0 && len(user.Audiences) == 0:
	default:
		r.Status = authenticationv1.TokenReviewStatus{Authenticated: true, User: user.Info(), Audiences: user.Audiences}
	}
	return nil
}
