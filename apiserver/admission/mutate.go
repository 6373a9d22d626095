package admission

import (
	"context"
	"errors"
	"fmt"

	jsonpatch "gopkg.in/evanphx/json-patch.v4"
	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	celconfig "k8s.io/apiserver/pkg/apis/cel"

	"github.com/xebec-io/xebec/apiserver/expression"
	"github.com/xebec-io/xebec/apiserver/registry"
)

var mutating = policyKind{"mutatingadmissionpolicies", "mutatingadmissionpolicybindings", readMutatingPolicy, readMutatingBinding}

func readMutatingPolicy(obj registry.Object) any {
	source := obj.(*admissionregistrationv1.MutatingAdmissionPolicy)
	s := &source.Spec
	p := newPolicy(source.Name, s.FailurePolicy, s.ParamKind, s.MatchConstraints, s.MatchConditions, s.Variables)
	p.reinvoke = s.ReinvocationPolicy == admissionregistrationv1.IfNeededReinvocationPolicy
	for i := range s.Mutations {
		m, _ := p.compiler.CompileMutation(&s.Mutations[i], p.variables.Params)
		p.mutations = append(p.mutations, m)
	}
	return p
}

func readMutatingBinding(obj registry.Object) any {
	source := obj.(*admissionregistrationv1.MutatingAdmissionPolicyBinding)
	return newBinding(source.Name, source.Spec.PolicyName, source.Spec.ParamRef, source.Spec.MatchResources)
}

// mutateByPolicies applies every matching MutatingAdmissionPolicy to the object, in sequence.
func mutateByPolicies(ctx context.Context, a *Attributes, cluster Cluster) error {
	if exemptFromPolicies(a) {
		return nil
	}
	var asked []*evaluation
	var rejections []string
	reason := metav1.StatusReason("")
	reject := func(t *evaluation, err error, why metav1.StatusReason) {
		if t.policy.ignoreFailure {
			return
		}
		text := fmt.Sprintf("policy %q denied request: %v", t.policy.name, err)
		if t.binding != nil {
			text = fmt.Sprintf("policy '%s' with binding '%s' denied request: %v", t.policy.name, t.binding.name, err)
		}
		if len(rejections) == 0 {
			reason = why
		}
		rejections = append(rejections, text)
	}
	err := forEachEvaluation(ctx, a, cluster, &mutating, func(t *evaluation) { asked = append(asked, t) }, func(t *evaluation, err error) { reject(t, err, "") })
	if err != nil {
		return err
	}
	for _, t := range asked {
		key := t.invocation()
		if !a.reinvocation.includes(key) {
			continue
		}
		matches, errs := t.mutate(ctx, a, cluster)
		for _, err := range errs {
			reject(t, err, metav1.StatusReasonInvalid)
		}
		if matches && t.policy.reinvoke {
			a.reinvocation.register(key)
		}
	}
	if len(rejections) == 0 {
		return nil
	}
	rejection := forbidden(a, "%s", rejections[0])
	rejection.ErrStatus.Message = rejections[0]
	if reason != "" {
		rejection.ErrStatus.Reason = reason // the code stays 403, as in Kubernetes
	}
	for _, text := range rejections {
		rejection.ErrStatus.Details.Causes = append(rejection.ErrStatus.Details.Causes, metav1.StatusCause{Message: text})
	}
	return rejection
}

func (t *evaluation) invocation() invocation {
	key := invocation{kind: "policy", name: t.policy.name, part: t.binding.name}
	if t.params != nil {
		key.params = t.params.GetNamespace() + "/" + t.params.GetName()
	}
	return key
}

// mutate applies the mutations of a policy, each to the result of the previous one.
func (t *evaluation) mutate(ctx context.Context, a *Attributes, cluster Cluster) (matches bool, errs []error) {
	// An earlier policy may have changed the object.
	if err := t.refreshObject(a, cluster); err != nil {
		return false, []error{err}
	}
	matches, err := t.conditionsHold(ctx)
	if err != nil {
		return false, []error{err}
	}
	if !matches {
		return false, nil
	}
	for _, m := range t.policy.mutations {
		err := t.refreshObject(a, cluster)
		if err == nil {
			err = t.apply(ctx, m, a, cluster)
		}
		if err != nil {
			errs = append(errs, err)
		}
	}
	return true, errs
}

// refreshObject updates the CEL variable "object" to the current state of the object.
func (t *evaluation) refreshObject(a *Attributes, cluster Cluster) error {
	now, err := a.activation(t.as, t.activation.Request, cluster)
	if err == nil {
		t.activation.Object = now.Object
	}
	return err
}

func (t *evaluation) apply(ctx context.Context, m *expression.Mutation, a *Attributes, cluster Cluster) error {
	fields, patch, err := t.policy.compiler.Evaluate(ctx, t.activation, celconfig.RuntimeCELCostBudget).Mutate(m)
	if err != nil {
		return err
	}
	obj, err := a.convert(a.Object, a.Resource, t.as)
	if err != nil {
		return err
	}
	if fields != nil {
		if obj, err = cluster.Merge(a.kind(t.as), obj, fields); err != nil {
			return fmt.Errorf("error applying patch: %w", err)
		}
		return a.mutated(obj, t.as)
	}
	obj, err = a.patched(obj, t.as, patch)
	if errors.Is(err, jsonpatch.ErrTestFailed) { // a failed test operation skips the patch
		return nil
	}
	if err != nil {
		return fmt.Errorf("JSON Patch: %w", err)
	}
	return a.mutated(obj, t.as)
}
