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

// mayReadParams refuses an admission policy or binding whose author may not read the objects that it would read for him: what is in them can show in the messages of the policy.
func (c *call) mayReadParams(obj, old registry.Object) error {
	user, _ := authn.InProcess(c.r)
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

// paramResource is what a kind of params is called where rights are given. If nobody knows the kind, one must have the right to everything.
func (c *call) paramResource(kind *admissionregistrationv1.ParamKind) authz.Attributes {
	if kind == nil {
		return authz.Attributes{Group: "*", Resource: "*"}
	}
	wanted := schema.FromAPIVersionAndKind(kind.APIVersion, kind.Kind)
	if row := c.api.Table.View().Kind(wanted); row != nil {
		return authz.Attributes{Group: row.Group, Resource: row.Name}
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

// paramKindOf returns what a policy wants as params, or nil if it is not known. The call is about one of its bindings.
func (c *call) paramKindOf(policy string) *admissionregistrationv1.ParamKind {
	name := "validatingadmissionpolicies"
	if c.row.Name == "mutatingadmissionpolicybindings" {
		name = "mutatingadmissionpolicies"
	}
	row := c.api.Table.View().Named(schema.GroupResource{Group: admissionregistrationv1.GroupName, Resource: name})
	if row == nil {
		return nil
	}
	kind := c.api.Cache.Kind(row)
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
