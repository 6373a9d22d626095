package admission

import (
	"context"
	"errors"
	"fmt"

	"github.com/google/cel-go/cel"
	admissionv1 "k8s.io/api/admission/v1"
	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime/schema"
	celconfig "k8s.io/apiserver/pkg/apis/cel"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/xebec-io/xebec/apiserver/expression"
	"github.com/xebec-io/xebec/apiserver/registry"
)

// admissionPolicy is a compiled ValidatingAdmissionPolicy or MutatingAdmissionPolicy.
type admissionPolicy struct {
	name          string
	matcher       matcher
	params        *admissionregistrationv1.ParamKind
	ignoreFailure bool // failurePolicy is Ignore
	compiler      *expression.Compiler
	variables     expression.Variables
	conditions    []*expression.Program

	validations      []compiledValidation // validating policies only
	auditAnnotations []auditAnnotation
	mutations        []*expression.Mutation // mutating policies only
	reinvoke         bool
}

// policyKind describes the validating or the mutating policies, and their bindings.
type policyKind struct {
	policies, bindings      string // resource names
	readPolicy, readBinding func(registry.Object) any
}

// binding puts a policy into effect.
type binding struct {
	name, policy string
	matcher      *matcher // nil: the policy's own matcher decides
	params       *admissionregistrationv1.ParamRef
	actions      []admissionregistrationv1.ValidationAction
}

func newPolicy(name string, failure *admissionregistrationv1.FailurePolicyType, params *admissionregistrationv1.ParamKind, match *admissionregistrationv1.MatchResources,
	conditions []admissionregistrationv1.MatchCondition, variables []admissionregistrationv1.Variable) *admissionPolicy {
	p := &admissionPolicy{
		name: name, params: params, ignoreFailure: failure != nil && *failure == admissionregistrationv1.Ignore,
		compiler: expression.NewComposed(), variables: expression.Variables{Params: params != nil, Authorizer: true},
	}
	if match != nil {
		p.matcher = newResourceMatcher(match)
	}
	// An expression that does not compile returns its error when it is evaluated. It did compile
	// when the policy was validated.
	for _, v := range variables {
		_ = p.compiler.Define(v.Name, v.Expression, p.variables)
	}
	for _, c := range conditions {
		p.conditions = append(p.conditions, p.compile(c.Expression, p.variables, cel.BoolType))
	}
	return p
}

func (p *admissionPolicy) compile(text string, vars expression.Variables, returns ...*cel.Type) *expression.Program {
	program, _ := p.compiler.Compile(text, vars, returns...)
	return program
}

func newBinding(name, policy string, params *admissionregistrationv1.ParamRef, match *admissionregistrationv1.MatchResources) *binding {
	b := &binding{name: name, policy: policy, params: params}
	if match != nil {
		c := newResourceMatcher(match)
		b.matcher = &c
	}
	return b
}

func newResourceMatcher(m *admissionregistrationv1.MatchResources) matcher {
	c := newMatcher(m.MatchPolicy, m.ObjectSelector, m.NamespaceSelector)
	c.rules, c.except, c.everything = m.ResourceRules, m.ExcludeResourceRules, len(m.ResourceRules) == 0
	return c
}

// evaluation is one run of a policy on a request, with one of its bindings and one param object.
type evaluation struct {
	policy     *admissionPolicy
	binding    *binding // nil if the policy itself is misconfigured
	as         *registry.Resource
	params     registry.Object
	activation *expression.Activation
}

// forEachEvaluation calls try for every policy that matches the request, in name order. It calls
// failed for a policy or binding whose matchers or params cannot be resolved.
func forEachEvaluation(ctx context.Context, a *Attributes, cluster Cluster, kind *policyKind, try func(*evaluation), failed func(*evaluation, error)) error {
	bindings, err := cluster.Made(schema.GroupResource{Group: admissionregistrationv1.GroupName, Resource: kind.bindings}, kind.readBinding)
	if err != nil || len(bindings) == 0 {
		return err
	}
	policies, err := cluster.Made(schema.GroupResource{Group: admissionregistrationv1.GroupName, Resource: kind.policies}, kind.readPolicy)
	if err != nil {
		return err
	}
	for _, made := range policies {
		p := made.(*admissionPolicy)
		as := p.matcher.match(a, cluster)
		if as == nil {
			continue
		}
		if selected, err := p.matcher.selects(ctx, a, cluster); err != nil {
			failed(&evaluation{policy: p}, fmt.Errorf("failed to configure policy: %w", err))
			continue
		} else if !selected {
			continue
		}
		for _, made := range bindings {
			if b := made.(*binding); b.policy == p.name {
				t := evaluation{policy: p, binding: b, as: as}
				if err := t.withParams(ctx, a, cluster, try); err != nil {
					failed(&t, fmt.Errorf("failed to configure binding: %w", err))
				}
			}
		}
	}
	return nil
}

// withParams calls try once for each param object that the binding selects, or just once if the
// policy has no params.
func (t evaluation) withParams(ctx context.Context, a *Attributes, cluster Cluster, try func(*evaluation)) error {
	if c := t.binding.matcher; c != nil {
		if c.match(a, cluster) == nil {
			return nil
		}
		if selected, err := c.selects(ctx, a, cluster); err != nil || !selected {
			return err
		}
	}
	params, err := t.findParams(ctx, a, cluster)
	if err != nil {
		return err
	}
	for _, p := range params {
		with := t
		with.params = p
		if with.activation, err = a.activation(t.as, newAdmissionRequest(a, t.as), cluster); err != nil {
			return err
		}
		if p != nil {
			with.activation.Params = p
		}
		if with.activation.Namespace, err = namespaceObject(ctx, a, cluster); err != nil {
			return err
		}
		try(&with)
	}
	return nil
}

func (t *evaluation) findParams(ctx context.Context, a *Attributes, cluster Cluster) (found []registry.Object, err error) {
	kind, ref := t.policy.params, t.binding.params
	if kind == nil || ref == nil {
		return []registry.Object{nil}, nil
	}
	resource := cluster.Kind(schema.FromAPIVersionAndKind(kind.APIVersion, kind.Kind))
	if resource == nil {
		return nil, fmt.Errorf("paramKind kind `%v` not known", kind.String())
	}
	namespace := ref.Namespace
	switch {
	case !resource.Namespaced && namespace != "":
		return nil, errors.New("paramRef.namespace must not be provided for a cluster-scoped `paramKind`")
	case resource.Namespaced && namespace == "":
		if namespace = newAdmissionRequest(a, a.Resource).Namespace; namespace == "" {
			return nil, errors.New("cannot use namespaced paramRef in policy binding that matches cluster-scoped resources")
		}
	}
	if ref.Name != "" {
		obj, err := cluster.Find(ctx, resource, namespace, ref.Name)
		if err != nil {
			return nil, err
		}
		if obj != nil {
			found = append(found, obj)
		}
	} else {
		selector, err := metav1.LabelSelectorAsSelector(ref.Selector)
		if err != nil {
			return nil, err
		}
		all, err := cluster.All(resource, namespace)
		if err != nil {
			return nil, err
		}
		for _, obj := range all {
			if selector.Matches(labels.Set(obj.GetLabels())) {
				found = append(found, obj)
			}
		}
	}
	if len(found) == 0 && ref.ParameterNotFoundAction != nil && *ref.ParameterNotFoundAction == admissionregistrationv1.DenyAction {
		return nil, errors.New("no params found for policy binding with `Deny` parameterNotFoundAction")
	}
	for i := range found {
		found[i] = registry.Named(found[i], resource.GroupVersion().WithKind(resource.Kind))
	}
	return found, nil
}

// conditionsHold evaluates the policy's match conditions. They have no access to namespaceObject.
func (t *evaluation) conditionsHold(ctx context.Context) (bool, error) {
	if len(t.policy.conditions) == 0 {
		return true, nil
	}
	activation := *t.activation
	activation.Namespace = nil
	return t.policy.compiler.Evaluate(ctx, &activation, celconfig.RuntimeCELCostBudgetMatchConditions).All(t.policy.conditions)
}

// activation returns the CEL variables for the request, in the given version of the resource.
func (a *Attributes) activation(as *registry.Resource, request *admissionv1.AdmissionRequest, cluster Cluster) (*expression.Activation, error) {
	info := request.UserInfo
	c := &expression.Activation{Request: request, Authorizer: celAuthorizer{cluster}}
	extra := map[string][]string{}
	for key, values := range info.Extra {
		extra[key] = values
	}
	c.User = &user.DefaultInfo{Name: info.Username, UID: info.UID, Groups: info.Groups, Extra: extra}
	kind := a.kind(as)
	if a.Object != nil {
		obj, err := a.convert(a.Object, a.Resource, as)
		if err != nil {
			return nil, fmt.Errorf("failed to convert object version: %w", err)
		}
		c.Object = registry.Named(obj, kind)
	}
	if a.Old != nil {
		obj, err := a.convert(a.Old, a.Resource, as)
		if err != nil {
			return nil, fmt.Errorf("failed to convert object version: %w", err)
		}
		c.OldObject = registry.Named(obj, kind)
	}
	return c, nil
}

// namespaceObject returns the value of the CEL variable of that name, or nil.
func namespaceObject(ctx context.Context, a *Attributes, cluster Cluster) (*corev1.Namespace, error) {
	if !a.Resource.Namespaced {
		return nil, nil
	}
	found, err := cluster.Get(ctx, schema.GroupResource{Resource: "namespaces"}, "", a.Namespace)
	ns, ok := found.(*corev1.Namespace)
	if err != nil || !ok {
		return nil, err
	}
	visible := *ns
	visible.ManagedFields, visible.OwnerReferences = nil, nil
	return &visible, nil
}
