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

// admissionPolicy is what a ValidatingAdmissionPolicy and a MutatingAdmissionPolicy have in common, ready to be asked.
type admissionPolicy struct {
	name       string
	concern    concern
	params     *admissionregistrationv1.ParamKind
	lenient    bool // where it cannot decide, it does not mind
	compiler   *expression.Compiler
	sees       expression.Sees
	conditions []*expression.Program

	validations []demand // of a validating one
	notes       []note
	mutations   []*expression.Mutation // of a mutating one
	asksAgain   bool
}

// policyKind is one of both kinds of policies, with what puts them into effect.
type policyKind struct {
	policies, bindings      string // resources
	readPolicy, readBinding func(registry.Object) any
}

// binding puts a policy into effect.
type binding struct {
	name, policy string
	concern      *concern // nil: what concerns the policy
	params       *admissionregistrationv1.ParamRef
	actions      []admissionregistrationv1.ValidationAction
}

func newPolicy(name string, failure *admissionregistrationv1.FailurePolicyType, params *admissionregistrationv1.ParamKind, match *admissionregistrationv1.MatchResources,
	conditions []admissionregistrationv1.MatchCondition, variables []admissionregistrationv1.Variable) *admissionPolicy {
	p := &admissionPolicy{
		name: name, params: params, lenient: failure != nil && *failure == admissionregistrationv1.Ignore,
		compiler: expression.NewComposed(), sees: expression.Sees{Params: params != nil, Authorizer: true},
	}
	if match != nil {
		p.concern = resources(match)
	}
	// What cannot be read says so itself when it is evaluated. It was read once, when the policy was written.
	for _, v := range variables {
		_ = p.compiler.Define(v.Name, v.Expression, p.sees)
	}
	for _, c := range conditions {
		p.conditions = append(p.conditions, p.read(c.Expression, p.sees, cel.BoolType))
	}
	return p
}

func (p *admissionPolicy) read(text string, sees expression.Sees, returns ...*cel.Type) *expression.Program {
	program, _ := p.compiler.Compile(text, sees, returns...)
	return program
}

func newBinding(name, policy string, params *admissionregistrationv1.ParamRef, match *admissionregistrationv1.MatchResources) *binding {
	b := &binding{name: name, policy: policy, params: params}
	if match != nil {
		c := resources(match)
		b.concern = &c
	}
	return b
}

func resources(m *admissionregistrationv1.MatchResources) concern {
	c := newConcern(m.MatchPolicy, m.ObjectSelector, m.NamespaceSelector)
	c.rules, c.except, c.everything = m.ResourceRules, m.ExcludeResourceRules, len(m.ResourceRules) == 0
	return c
}

// trial is a policy that has to decide about a change, by one of its bindings and with one of the objects that this names as params.
type trial struct {
	policy  *admissionPolicy
	binding *binding // nil: the policy itself cannot be used
	as      *registry.Resource
	params  registry.Object
	about   *expression.Change
}

// trials calls try for every policy that concerns a change, in the order of the names, and failed where it cannot be told whether or how one does.
func trials(ctx context.Context, a *Attributes, cluster Cluster, kind *policyKind, try func(*trial), failed func(*trial, error)) error {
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
		as := p.concern.row(a, cluster)
		if as == nil {
			continue
		}
		if selected, err := p.concern.selects(ctx, a, cluster); err != nil {
			failed(&trial{policy: p}, fmt.Errorf("failed to configure policy: %w", err))
			continue
		} else if !selected {
			continue
		}
		for _, made := range bindings {
			if b := made.(*binding); b.policy == p.name {
				t := trial{policy: p, binding: b, as: as}
				if err := t.withParams(ctx, a, cluster, try); err != nil {
					failed(&t, fmt.Errorf("failed to configure binding: %w", err))
				}
			}
		}
	}
	return nil
}

// withParams calls try once for each object that the binding names, or just once where the policy has no params.
func (t trial) withParams(ctx context.Context, a *Attributes, cluster Cluster, try func(*trial)) error {
	if c := t.binding.concern; c != nil {
		if c.row(a, cluster) == nil {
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
		if with.about, err = a.change(t.as, describe(a, t.as), cluster); err != nil {
			return err
		}
		if p != nil {
			with.about.Params = p
		}
		if with.about.Namespace, err = surroundings(ctx, a, cluster); err != nil {
			return err
		}
		try(&with)
	}
	return nil
}

func (t *trial) findParams(ctx context.Context, a *Attributes, cluster Cluster) (found []registry.Object, err error) {
	kind, ref := t.policy.params, t.binding.params
	if kind == nil || ref == nil {
		return []registry.Object{nil}, nil
	}
	row := cluster.Kind(schema.FromAPIVersionAndKind(kind.APIVersion, kind.Kind))
	if row == nil {
		return nil, fmt.Errorf("paramKind kind `%v` not known", kind.String())
	}
	namespace := ref.Namespace
	switch {
	case !row.Namespaced && namespace != "":
		return nil, errors.New("paramRef.namespace must not be provided for a cluster-scoped `paramKind`")
	case row.Namespaced && namespace == "":
		if namespace = describe(a, a.Resource).Namespace; namespace == "" {
			return nil, errors.New("cannot use namespaced paramRef in policy binding that matches cluster-scoped resources")
		}
	}
	if ref.Name != "" {
		obj, err := cluster.Find(ctx, row, namespace, ref.Name)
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
		all, err := cluster.All(row, namespace)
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
		found[i] = registry.Named(found[i], row.GroupVersion().WithKind(row.Kind))
	}
	return found, nil
}

// concerned reports whether the match conditions want the policy to decide. They do not see the namespace.
func (t *trial) concerned(ctx context.Context) (bool, error) {
	if len(t.policy.conditions) == 0 {
		return true, nil
	}
	about := *t.about
	about.Namespace = nil
	return t.policy.compiler.Evaluate(ctx, &about, celconfig.RuntimeCELCostBudgetMatchConditions).All(t.policy.conditions)
}

// change is what expressions see of a change, in the version of a row.
func (a *Attributes) change(as *registry.Resource, request *admissionv1.AdmissionRequest, cluster Cluster) (*expression.Change, error) {
	info := request.UserInfo
	c := &expression.Change{Request: request, Authorizer: rights{cluster}}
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

// surroundings is the namespace of an object as expressions see it, or nil.
func surroundings(ctx context.Context, a *Attributes, cluster Cluster) (*corev1.Namespace, error) {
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
