package rest

import (
	"fmt"

	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/xebec-io/xebec/api/semantic"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/authz"
	"github.com/xebec-io/xebec/apiserver/registry"
)

// mayReadParams rejects an admission policy or binding whose author may not read its param objects,
// because their content can appear in the policy's messages.
func (c *call) mayReadParams(obj, old registry.Object) error {
	user := authn.UserFrom(c.context())
	var path *field.Path
	var text string
	if kind, before := paramKind(obj), paramKind(old); kind != nil && (before == nil || *before != *kind) {
		a := c.paramResource(kind)
		a.User, a.Verb, a.Namespace, a.Name = user, "get", "*", "*"
		if ok, _ := authz.Allowed(a, c.api.Policy); !ok {
			path = field.NewPath("spec", "paramKind")
			text = fmt.Sprintf(`user %s must have "get" permission on all objects of the referenced paramKind (kind=%s, apiVersion=%s)`, user.Name, kind.Kind, kind.APIVersion)
		}
	}
	policy, ref := paramRef(obj)
	if policyBefore, before := paramRef(old); ref != nil && (policy != policyBefore || !semantic.Equal(before, ref)) {
		a := c.paramResource(c.paramKindOf(policy))
		a.User, a.Verb, a.Namespace, a.Name = user, "get", ref.Namespace, ref.Name
		if ref.Name == "" {
			a.Verb = "list"
		}
		if ok, _ := authz.Allowed(a, c.api.Policy); !ok {
			path = field.NewPath("spec", "paramRef")
			text = fmt.Sprintf(`user %s does not have "%s" permission on the object referenced by paramRef`, user.Name, a.Verb)
		}
	}
	if path == nil {
		return nil
	}
	return apierrors.NewInvalid(c.kind().GroupKind(), obj.GetName(), field.ErrorList{field.Forbidden(path, text)})
}

// paramResource returns the group and resource by which a paramKind is authorized. An unknown kind
// requires permission on all resources.
func (c *call) paramResource(kind *admissionregistrationv1.ParamKind) authz.Attributes {
	if kind == nil {
		return authz.Attributes{Group: "*", Resource: "*"}
	}
	wanted := schema.FromAPIVersionAndKind(kind.APIVersion, kind.Kind)
	if resource := c.api.Table.View().Kind(wanted); resource != nil {
		return authz.Attributes{Group: resource.Group, Resource: resource.Name}
	}
	return authz.Attributes{Group: wanted.Group, Resource: "*"}
}

func paramKind(obj registry.Object) *admissionregistrationv1.ParamKind {
	switch p := obj.(type) {
	case *admissionregistrationv1.ValidatingAdmissionPolicy:
		return p.Spec.ParamKind
	case *admissionregistrationv1.MutatingAdmissionPolicy:
		return p.Spec.ParamKind
	}
	return nil
}

func paramRef(obj registry.Object) (policy string, ref *admissionregistrationv1.ParamRef) {
	switch b := obj.(type) {
	case *admissionregistrationv1.ValidatingAdmissionPolicyBinding:
		return b.Spec.PolicyName, b.Spec.ParamRef
	case *admissionregistrationv1.MutatingAdmissionPolicyBinding:
		return b.Spec.PolicyName, b.Spec.ParamRef
	}
	return "", nil
}

// paramKindOf returns a policy's paramKind, or nil if it is unknown. The request must be for a
// binding of that policy.
func (c *call) paramKindOf(policy string) *admissionregistrationv1.ParamKind {
	name := "validatingadmissionpolicies"
	if c.resource.Name == "mutatingadmissionpolicybindings" {
		name = "mutatingadmissionpolicies"
	}
	resource := c.api.Table.View().Named(schema.GroupResource{Group: admissionregistrationv1.GroupName, Resource: name})
	if resource == nil {
		return nil
	}
	kind := c.api.Cache.Kind(resource)
	found := kind.Get(kind.Key("", policy))
	if found == nil {
		return nil
	}
	obj, err := found.Decoded()
	if err != nil {
		return nil
	}
	return paramKind(obj)
}
