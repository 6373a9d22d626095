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

// compiledValidation is a CEL expression that must evaluate to true.
type compiledValidation struct {
	admissionregistrationv1.Validation
	holds   *expression.Program
	message *expression.Program // nil without a messageExpression
}

// auditAnnotation is a compiled audit annotation of a policy.
type auditAnnotation struct {
	key   string
	value *expression.Program
}

var validating = policyKind{"validatingadmissionpolicies", "validatingadmissionpolicybindings", readValidatingPolicy, readValidatingBinding}

func readValidatingPolicy(obj registry.Object) any {
	source := obj.(*admissionregistrationv1.ValidatingAdmissionPolicy)
	s := &source.Spec
	p := newPolicy(source.Name, s.FailurePolicy, s.ParamKind, s.MatchConstraints, s.MatchConditions, s.Variables)
	for _, v := range s.Validations {
		read := compiledValidation{Validation: v, holds: p.compile(v.Expression, p.variables, cel.BoolType)}
		if v.MessageExpression != "" {
			read.message = p.compile(v.MessageExpression, expression.Variables{Params: p.variables.Params}, cel.StringType)
		}
		p.validations = append(p.validations, read)
	}
	for _, n := range s.AuditAnnotations {
		p.auditAnnotations = append(p.auditAnnotations, auditAnnotation{n.Key, p.compile(n.ValueExpression, p.variables, cel.StringType, cel.NullType)})
	}
	return p
}

func readValidatingBinding(obj registry.Object) any {
	source := obj.(*admissionregistrationv1.ValidatingAdmissionPolicyBinding)
	b := newBinding(source.Name, source.Spec.PolicyName, source.Spec.ParamRef, source.Spec.MatchResources)
	b.actions = source.Spec.ValidationActions
	return b
}

// denial is a failed validation of a policy.
type denial struct {
	index   int // position in spec.validations
	message string
	reason  metav1.StatusReason // empty: Invalid
	// broken marks an error in the policy itself, which rejects the request regardless of the
	// validationActions.
	broken bool
}

// failure is an entry in the validation_failure audit annotation, for the Audit action.
type failure struct {
	Message           string                                     `json:"message"`
	Policy            string                                     `json:"policy"`
	Binding           string                                     `json:"binding"`
	ExpressionIndex   int                                        `json:"expressionIndex"`
	ValidationActions []admissionregistrationv1.ValidationAction `json:"validationActions"`
}

const (
	maxFailures       = 50
	maxAnnotationSize = 10 << 10 // bytes
)

// validateByPolicies evaluates every matching ValidatingAdmissionPolicy. All are evaluated, and the
// first denial is returned.
func validateByPolicies(ctx context.Context, a *Attributes, cluster Cluster) error {
	if exemptFromPolicies(a) {
		return nil
	}
	var rejection error
	var failures []failure
	deny := func(t *evaluation, o denial) {
		if rejection == nil {
			rejection = t.reject(a, o)
		}
	}
	notes := auditAnnotations{}
	err := forEachEvaluation(ctx, a, cluster, &validating, func(t *evaluation) {
		denials, written := t.validate(ctx)
		for _, o := range denials {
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
	}, func(t *evaluation, err error) {
		if !t.policy.ignoreFailure {
			deny(t, denial{message: err.Error()})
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
	return rejection
}

// exemptFromPolicies reports whether policies skip a request. They skip requests for policies and
// bindings, so that a broken one can be removed. They also skip the API server's own deletions, so
// that they cannot keep the custom resources of a deleted CRD.
func exemptFromPolicies(a *Attributes) bool {
	of := []string{validating.policies, validating.bindings, mutating.policies, mutating.bindings}
	return a.Admitted || a.Resource.Group == admissionregistrationv1.GroupName && slices.Contains(of, a.Resource.Name) || a.Operation == Delete && a.User == nil
}

// reject returns the API error for a denial.
func (t *evaluation) reject(a *Attributes, o denial) error {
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

// validate returns the policy's denials and audit annotations.
func (t *evaluation) validate(ctx context.Context) (found []denial, notes map[string]string) {
	cannot := func(err error) []denial {
		if t.policy.ignoreFailure {
			return nil
		}
		return []denial{{message: err.Error()}}
	}
	matches, err := t.conditionsHold(ctx)
	if err != nil {
		return cannot(err), nil
	}
	if !matches {
		return nil, nil
	}
	e := t.policy.compiler.Evaluate(ctx, t.activation, celconfig.RuntimeCELCostBudget)
	for i, v := range t.policy.validations {
		o, err := v.check(e)
		switch {
		case errors.Is(err, expression.ErrBudget): // discards the earlier results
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
	e = t.policy.compiler.Evaluate(ctx, t.activation, celconfig.RuntimeCELCostBudget)
	notes = map[string]string{}
	for _, n := range t.policy.auditAnnotations {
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

// check returns a denial if the expression does not evaluate to true.
func (v *compiledValidation) check(e *expression.Evaluation) (*denial, error) {
	value, err := e.Value(v.holds)
	if err != nil || value == celtypes.True {
		return nil, err
	}
	o := &denial{message: strings.TrimSpace(v.Message)}
	if v.Reason != nil {
		o.reason = *v.Reason
	}
	if v.message != nil {
		text, err := e.Value(v.message)
		if errors.Is(err, expression.ErrBudget) {
			// The error is not wrapped, so that earlier results are kept.
			return nil, fmt.Errorf("failed messageExpression: %s", err)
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

// auditAnnotations collects the audit annotations of policies. Bindings with different params may
// produce several values for one key.
type auditAnnotations map[string][]string

func (n auditAnnotations) add(key, value string) {
	value = value[:min(len(value), maxAnnotationSize)]
	if !slices.Contains(n[key], value) {
		n[key] = append(n[key], value)
	}
}

func (n auditAnnotations) copyTo(a *Attributes) {
	for key, values := range n {
		a.annotate(key, strings.Join(values, ", "))
	}
}
