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
	p.asksAgain = s.ReinvocationPolicy == admissionregistrationv1.IfNeededReinvocationPolicy
	for i := range s.Mutations {
		m, _ := p.compiler.CompileMutation(&s.Mutations[i], p.sees.Params)
		p.mutations = append(p.mutations, m)
	}
	return p
}

func readMutatingBinding(obj registry.Object) any {
	source := obj.(*admissionregistrationv1.MutatingAdmissionPolicyBinding)
	return newBinding(source.Name, source.Spec.PolicyName, source.Spec.ParamRef, source.Spec.MatchResources)
}

// mutateByPolicies lets every policy that concerns a change rewrite the object, one after the other.
func mutateByPolicies(ctx context.Context, a *Attributes, cluster Cluster) error {
	if unguarded(a) {
		return nil
	}
	var asked []*trial
	var refusals []string
	reason := metav1.StatusReason("")
	refuse := func(t *trial, err error, why metav1.StatusReason) {
		if t.policy.lenient {
			return
		}
		text := fmt.Sprintf("policy %q denied request: %v", t.policy.name, err)
		if t.binding != nil {
			text = fmt.Sprintf("policy '%s' with binding '%s' denied request: %v", t.policy.name, t.binding.name, err)
		}
		if len(refusals) == 0 {
			reason = why
		}
		refusals = append(refusals, text)
	}
	err := trials(ctx, a, cluster, &mutating, func(t *trial) { asked = append(asked, t) }, func(t *trial, err error) { refuse(t, err, "") })
	if err != nil {
		return err
	}
	for _, t := range asked {
		key := t.turn()
		if !a.rounds.includes(key) {
			continue
		}
		concerned, errs := t.mutate(ctx, a, cluster)
		for _, err := range errs {
			refuse(t, err, metav1.StatusReasonInvalid)
		}
		if concerned && t.policy.asksAgain {
			a.rounds.wantsMore(key)
		}
	}
	if len(refusals) == 0 {
		return nil
	}
	refusal := forbidden(a, "%s", refusals[0])
	refusal.ErrStatus.Message = refusals[0]
	if reason != "" {
		refusal.ErrStatus.Reason = reason // and the code stays 403, as in Kubernetes
	}
	for _, text := range refusals {
		refusal.ErrStatus.Details.Causes = append(refusal.ErrStatus.Details.Causes, metav1.StatusCause{Message: text})
	}
	return refusal
}

func (t *trial) turn() turn {
	key := turn{kind: "policy", name: t.policy.name, part: t.binding.name}
	if t.params != nil {
		key.params = t.params.GetNamespace() + "/" + t.params.GetName()
	}
	return key
}

// mutate carries out the mutations of a policy, each on what the last one left.
func (t *trial) mutate(ctx context.Context, a *Attributes, cluster Cluster) (concerned bool, errs []error) {
	if err := t.see(a, cluster); err != nil { // others have changed the object since the policies were looked up
		return false, []error{err}
	}
	concerned, err := t.concerned(ctx)
	if err != nil {
		return false, []error{err}
	}
	if !concerned {
		return false, nil
	}
	for _, m := range t.policy.mutations {
		err := t.see(a, cluster)
		if err == nil {
			err = t.apply(ctx, m, a, cluster)
		}
		if err != nil {
			errs = append(errs, err)
		}
	}
	return true, errs
}

// see shows the policy the object as it is now.
func (t *trial) see(a *Attributes, cluster Cluster) error {
	now, err := a.change(t.as, t.about.Request, cluster)
	if err == nil {
		t.about.Object = now.Object
	}
	return err
}

func (t *trial) apply(ctx context.Context, m *expression.Mutation, a *Attributes, cluster Cluster) error {
	fields, patch, err := t.policy.compiler.Evaluate(ctx, t.about, celconfig.RuntimeCELCostBudget).Mutate(m)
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
	if errors.Is(err, jsonpatch.ErrTestFailed) { // a patch that begins with a test is for objects that pass it
		return nil
	}
	if err != nil {
		return fmt.Errorf("JSON Patch: %w", err)
	}
	return a.mutated(obj, t.as)
}
