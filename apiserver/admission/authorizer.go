package admission

import (
	"context"

	"k8s.io/apimachinery/pkg/selection"
	"k8s.io/apiserver/pkg/authorization/authorizer"

	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/authz"
)

// celAuthorizer implements the "authorizer" variable of CEL expressions.
type celAuthorizer struct{ Cluster }

var _ authorizer.UnconditionalAuthorizer = celAuthorizer{}

// Authorize implements authorizer.UnconditionalAuthorizer.
func (r celAuthorizer) Authorize(_ context.Context, a authorizer.Attributes) (authorizer.Decision, string, error) {
	asked := authz.Attributes{Verb: a.GetVerb()}
	if u := a.GetUser(); u != nil {
		asked.User = &authn.User{Name: u.GetName(), UID: u.GetUID(), Groups: u.GetGroups(), Extra: u.GetExtra()}
	} else {
		asked.User = authn.Anonymous
	}
	if a.IsResourceRequest() {
		asked.Group, asked.Resource, asked.Subresource, asked.Namespace, asked.Name = a.GetAPIGroup(), a.GetResource(), a.GetSubresource(), a.GetNamespace(), a.GetName()
	} else {
		asked.Path = a.GetPath()
	}
	if requirements, err := a.GetFieldSelector(); err == nil && len(requirements) > 0 {
		asked.FieldSelector = map[string]string{}
		for _, r := range requirements {
			if r.Operator == selection.Equals || r.Operator == selection.DoubleEquals {
				asked.FieldSelector[r.Field] = r.Value
			}
		}
	}
	ok, reason := r.Allowed(asked)
	if !ok {
		return authorizer.DecisionNoOpinion, reason, nil
	}
	return authorizer.DecisionAllow, reason, nil
}
