package admission

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/google/cel-go/cel"
	celtypes "github.com/google/cel-go/common/types"
	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	celconfig "k8s.io/apiserver/pkg/apis/cel"

	"github.com/xebec-io/xebec/apiserver/expression"
	"github.com/xebec-io/xebec/apiserver/registry"
)

// demand is an expression that must be true.
type demand struct {
	admissionregistrationv1.Validation
	holds   *expression.Program
	message *expression.Program // nil: there is none
}

// note is something that a policy wants to be written into the audit log.
type note struct {
	key   string
	value *expression.Program
}

var validating = policyKind{"validatingadmissionpolicies", "validatingadmissionpolicybindings", readValidatingPolicy, readValidatingBinding}

func readValidatingPolicy(obj registry.Object) any {
	source := obj.(*admissionregistrationv1.ValidatingAdmissionPolicy)
	s := &source.Spec
	p := newPolicy(source.Name, s.FailurePolicy, s.ParamKind, s.MatchConstraints, s.MatchConditions, s.Variables)
	for _, v := range s.Validations {
		read := demand{Validation: v, holds: p.read(v.Expression, p.sees, cel.BoolType)}
		if v.MessageExpression != "" {
			read.message = p.read(v.MessageExpression, expression.Sees{Params: p.sees.Params}, cel.StringType)
		}
		p.validations = append(p.validations, read)
	}
	for _, n := range s.AuditAnnotations {
		p.notes = append(p.notes, note{n.Key, p.read(n.ValueExpression, p.sees, cel.StringType, cel.NullType)})
	}
	return p
}

func readValidatingBinding(obj registry.Object) any {
	source := obj.(*admissionregistrationv1.ValidatingAdmissionPolicyBinding)
	b := newBinding(source.Name, source.Spec.PolicyName, source.Spec.ParamRef, source.Spec.MatchResources)
	b.actions = source.Spec.ValidationActions
	return b
}

// objection is what a policy has against a change.
type objection struct {
	index   int // of the validation
	message string
	reason  metav1.StatusReason // empty: Invalid
	broken  bool                // it is about the policy, not the change, and no binding can make less of it than a refusal
}

// failure is an entry of the audit annotation that lists what was found against a change that was not refused.
type failure struct {
	Message           string                                     `json:"message"`
	Policy            string                                     `json:"policy"`
	Binding           string                                     `json:"binding"`
	ExpressionIndex   int                                        `json:"expressionIndex"`
	ValidationActions []admissionregistrationv1.ValidationAction `json:"validationActions"`
}

const (
	maxFailures = 50
	maxNote     = 10 << 10 // bytes
)

// askPolicies asks every validating policy that concerns a change. All are asked, and the first that denies it gives the reason.
func askPolicies(ctx context.Context, a *Attributes, cluster Cluster) error {
	if unguarded(a) {
		return nil
	}
	var refusal error
	var failures []failure
	deny := func(t *trial, o objection) {
		if refusal == nil {
			refusal = t.refuse(a, o)
		}
	}
	notes := notebook{}
	err := trials(ctx, a, cluster, &validating, func(t *trial) {
		objections, written := t.validate(ctx)
		for _, o := range objections {
			if o.broken {
				deny(t, o)
				continue
			}
			for _, action := range t.binding.actions {
				switch action {
				case admissionregistrationv1.Deny:
					deny(t, o)
				case admissionregistrationv1.Warn:
					a.warn(fmt.Sprintf("Validation failed for ValidatingAdmissionPolicy '%s' with binding '%s': %s", t.policy.name, t.binding.name, o.message))
				case admissionregistrationv1.Audit:
					failures = append(failures, failure{o.message, t.policy.name, t.binding.name, o.index, t.binding.actions})
				}
			}
		}
		for key, value := range written {
			notes.add(t.policy.name+"/"+key, value)
		}
	}, func(t *trial, err error) {
		if !t.policy.lenient {
			deny(t, objection{message: err.Error()})
		}
	})
	if err != nil {
		return err
	}
	notes.copyTo(a)
	if len(failures) > 0 {
		if text, err := json.Marshal(failures[:min(len(failures), maxFailures)]); err == nil {
			a.annotate("validation.policy.admission.k8s.io/validation_failure", string(text))
		}
	}
	return refusal
}

// unguarded changes are not shown to policies: those of policies, or a broken one could not be removed, and the server's own deletions, or the objects of a definition that is gone would stay.
func unguarded(a *Attributes) bool {
	of := []string{validating.policies, validating.bindings, mutating.policies, mutating.bindings}
	return a.Admitted || a.Resource.Group == admissionregistrationv1.GroupName && slices.Contains(of, a.Resource.Name) || a.Operation == Delete && a.User == nil
}

// refuse is the answer to a client whose change a policy does not allow.
func (t *trial) refuse(a *Attributes, o objection) error {
	text := fmt.Sprintf("ValidatingAdmissionPolicy '%s' denied request: %s", t.policy.name, o.message)
	if t.binding != nil {
		text = fmt.Sprintf("ValidatingAdmissionPolicy '%s' with binding '%s' denied request: %s", t.policy.name, t.binding.name, o.message)
	}
	err := forbidden(a, "%s", text)
	err.ErrStatus.Reason, err.ErrStatus.Code = metav1.StatusReasonInvalid, http.StatusUnprocessableEntity
	if code, ok := codes[o.reason]; ok {
		err.ErrStatus.Reason, err.ErrStatus.Code = o.reason, code
	}
	err.ErrStatus.Details.Causes = append(err.ErrStatus.Details.Causes, metav1.StatusCause{Message: text})
	return err
}

var codes = map[metav1.StatusReason]int32{
	metav1.StatusReasonForbidden:             http.StatusForbidden,
	metav1.StatusReasonUnauthorized:          http.StatusUnauthorized,
	metav1.StatusReasonRequestEntityTooLarge: http.StatusRequestEntityTooLarge,
	metav1.StatusReasonInvalid:               http.StatusUnprocessableEntity,
}

// validate returns what the policy has against the change, and what it wants to be written down.
func (t *trial) validate(ctx context.Context) (found []objection, notes map[string]string) {
	cannot := func(err error) []objection {
		if t.policy.lenient {
			return nil
		}
		return []objection{{message: err.Error()}}
	}
	concerned, err := t.concerned(ctx)
	if err != nil {
		return cannot(err), nil
	}
	if !concerned {
		return nil, nil
	}
	e := t.policy.compiler.Evaluate(ctx, t.about, celconfig.RuntimeCELCostBudget)
	for i, v := range t.policy.validations {
		o, err := v.judge(e)
		switch {
		case errors.Is(err, expression.ErrBudget): // then nothing counts that was found before
			return cannot(err), nil
		case err != nil:
			for _, o := range cannot(err) {
				o.index = i
				found = append(found, o)
			}
		case o != nil:
			o.index = i
			found = append(found, *o)
		}
	}
	e = t.policy.compiler.Evaluate(ctx, t.about, celconfig.RuntimeCELCostBudget)
	notes = map[string]string{}
	for _, n := range t.policy.notes {
		value, err := e.Value(n.value)
		switch {
		case errors.Is(err, expression.ErrBudget):
			return cannot(err), nil
		case err != nil:
			for _, o := range cannot(err) {
				o.broken = true
				found = append(found, o)
			}
		default:
			if text, ok := value.Value().(string); ok && strings.TrimSpace(text) != "" {
				notes[n.key] = strings.TrimSpace(text)
			}
		}
	}
	return found, notes
}

// judge returns an objection if the expression is not true.
func (v *demand) judge(e *expression.Evaluation) (*objection, error) {
	value, err := e.Value(v.holds)
	if err != nil || value == celtypes.True {
		return nil, err
	}
	o := &objection{message: strings.TrimSpace(v.Message)}
	if v.Reason != nil {
		o.reason = *v.Reason
	}
	if v.message != nil {
		text, err := e.Value(v.message)
		if errors.Is(err, expression.ErrBudget) {
			return nil, fmt.Errorf("failed messageExpression: %s", err) // not wrapped: what was found before still counts
		}
		if err == nil {
			s, _ := text.Value().(string)
			if s = strings.TrimSpace(s); s != "" && len(s) <= celconfig.MaxEvaluatedMessageExpressionSizeBytes && !strings.Contains(s, "\n") {
				o.message = s
			}
		}
	}
	if o.message == "" {
		o.message = "failed expression: " + strings.TrimSpace(v.Expression)
	}
	return o, nil
}

// notebook collects what policies want to be written into the audit log. Bindings with different params may have several values for one key.
type notebook map[string][]string

func (n notebook) add(key, value string) {
	value = value[:min(len(value), maxNote)]
	if !slices.Contains(n[key], value) {
		n[key] = append(n[key], value)
	}
}

func (n notebook) copyTo(a *Attributes) {
	for key, values := range n {
		a.annotate(key, strings.Join(values, ", "))
	}
}
