package registry

import (
	"strings"
	"time"

	"github.com/google/cel-go/cel"
	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/xebec-io/xebec/api/defaults"
	"github.com/xebec-io/xebec/api/validation"
	"github.com/xebec-io/xebec/apiserver/expression"
)

var (
	paramKindColumn      = column("ParamKind", "ParamKind specifies the kind of resources used to parameterize this policy")
	policyBindingColumns = []metav1.TableColumnDefinition{
		nameColumn, column("PolicyName", "PolicyName indicates the policy definition which the policy binding binded to"),
		column("ParamRef", "ParamRef indicates the param resource which sets the configuration param"), ageColumn,
	}
)

// Package admission evaluates the validating and the mutating policies.
func validatingAdmissionPolicies() *Resource {
	return &Resource{
		Group: "admissionregistration.k8s.io", Version: "v1", Kind: "ValidatingAdmissionPolicy",
		Name: "validatingadmissionpolicies", Singular: "validatingadmissionpolicy", Categories: []string{"api-extensions"},
		Prefix:         "validatingadmissionpolicies",
		New:            func() Object { return &admissionregistrationv1.ValidatingAdmissionPolicy{} },
		NewList:        func() runtime.Object { return &admissionregistrationv1.ValidatingAdmissionPolicyList{} },
		BareFinalizers: true,
		RequireVersion: true,

		Default: mutator(defaults.ValidatingAdmissionPolicy),
		PrepareCreate: mutator(func(p *admissionregistrationv1.ValidatingAdmissionPolicy) {
			p.Generation, p.Status = 1, admissionregistrationv1.ValidatingAdmissionPolicyStatus{}
		}),
		PrepareUpdate: mutatorWithOld(func(p, old *admissionregistrationv1.ValidatingAdmissionPolicy) {
			p.Status = old.Status
			bumpGeneration(p, old, p.Spec, old.Spec)
		}),
		Validate: typedWithOld(func(p, old *admissionregistrationv1.ValidatingAdmissionPolicy) field.ErrorList {
			return append(validation.ValidatingAdmissionPolicy(p, old), compileValidations(&p.Spec)...)
		}),
		Status:         mutatorWithOld(func(p, old *admissionregistrationv1.ValidatingAdmissionPolicy) { p.Spec = old.Spec }),
		ValidateStatus: typedWithOld(validation.ValidatingAdmissionPolicyStatus),

		Columns: []metav1.TableColumnDefinition{
			nameColumn, numberColumn("Validations", "Validations indicates the number of validation rules defined in this configuration"), paramKindColumn, ageColumn,
		},
		Cells: cells(func(p *admissionregistrationv1.ValidatingAdmissionPolicy, now time.Time) []any {
			return []any{p.Name, int64(len(p.Spec.Validations)), paramKind(p.Spec.ParamKind), age(p.CreationTimestamp.Time, now)}
		}),
	}
}

func validatingAdmissionPolicyBindings() *Resource {
	return &Resource{
		Group: "admissionregistration.k8s.io", Version: "v1", Kind: "ValidatingAdmissionPolicyBinding",
		Name: "validatingadmissionpolicybindings", Singular: "validatingadmissionpolicybinding", Categories: []string{"api-extensions"},
		Prefix:         "validatingadmissionpolicybindings",
		New:            func() Object { return &admissionregistrationv1.ValidatingAdmissionPolicyBinding{} },
		NewList:        func() runtime.Object { return &admissionregistrationv1.ValidatingAdmissionPolicyBindingList{} },
		BareFinalizers: true,
		RequireVersion: true,

		Default:       mutator(defaults.ValidatingAdmissionPolicyBinding),
		PrepareCreate: mutator(func(b *admissionregistrationv1.ValidatingAdmissionPolicyBinding) { b.Generation = 1 }),
		PrepareUpdate: mutatorWithOld(func(b, old *admissionregistrationv1.ValidatingAdmissionPolicyBinding) {
			bumpGeneration(b, old, b.Spec, old.Spec)
		}),
		Validate: typedWithOld(validation.ValidatingAdmissionPolicyBinding),

		Columns: policyBindingColumns,
		Cells: cells(func(b *admissionregistrationv1.ValidatingAdmissionPolicyBinding, now time.Time) []any {
			return []any{b.Name, b.Spec.PolicyName, paramRef(b.Spec.ParamRef), age(b.CreationTimestamp.Time, now)}
		}),
	}
}

func mutatingAdmissionPolicies() *Resource {
	return &Resource{
		Group: "admissionregistration.k8s.io", Version: "v1", Kind: "MutatingAdmissionPolicy",
		Name: "mutatingadmissionpolicies", Singular: "mutatingadmissionpolicy", Categories: []string{"api-extensions"},
		Prefix:         "mutatingadmissionpolicies",
		New:            func() Object { return &admissionregistrationv1.MutatingAdmissionPolicy{} },
		NewList:        func() runtime.Object { return &admissionregistrationv1.MutatingAdmissionPolicyList{} },
		BareFinalizers: true,
		RequireVersion: true,

		Default:       mutator(defaults.MutatingAdmissionPolicy),
		PrepareCreate: mutator(func(p *admissionregistrationv1.MutatingAdmissionPolicy) { p.Generation = 1 }),
		PrepareUpdate: mutatorWithOld(func(p, old *admissionregistrationv1.MutatingAdmissionPolicy) {
			bumpGeneration(p, old, p.Spec, old.Spec)
		}),
		Validate: typedWithOld(func(p, old *admissionregistrationv1.MutatingAdmissionPolicy) field.ErrorList {
			return append(validation.MutatingAdmissionPolicy(p, old), compileMutations(&p.Spec)...)
		}),

		Columns: []metav1.TableColumnDefinition{
			nameColumn, numberColumn("Mutations", "Mutation indicates the number of mutations rules defined in this configuration"), paramKindColumn, ageColumn,
		},
		Cells: cells(func(p *admissionregistrationv1.MutatingAdmissionPolicy, now time.Time) []any {
			return []any{p.Name, int64(len(p.Spec.Mutations)), paramKind(p.Spec.ParamKind), age(p.CreationTimestamp.Time, now)}
		}),
	}
}

func mutatingAdmissionPolicyBindings() *Resource {
	return &Resource{
		Group: "admissionregistration.k8s.io", Version: "v1", Kind: "MutatingAdmissionPolicyBinding",
		Name: "mutatingadmissionpolicybindings", Singular: "mutatingadmissionpolicybinding", Categories: []string{"api-extensions"},
		Prefix:         "mutatingadmissionpolicybindings",
		New:            func() Object { return &admissionregistrationv1.MutatingAdmissionPolicyBinding{} },
		NewList:        func() runtime.Object { return &admissionregistrationv1.MutatingAdmissionPolicyBindingList{} },
		BareFinalizers: true,
		RequireVersion: true,

		Default:       mutator(defaults.MutatingAdmissionPolicyBinding),
		PrepareCreate: mutator(func(b *admissionregistrationv1.MutatingAdmissionPolicyBinding) { b.Generation = 1 }),
		PrepareUpdate: mutatorWithOld(func(b, old *admissionregistrationv1.MutatingAdmissionPolicyBinding) {
			bumpGeneration(b, old, b.Spec, old.Spec)
		}),
		Validate: typedWithOld(validation.MutatingAdmissionPolicyBinding),

		Columns: policyBindingColumns,
		Cells: cells(func(b *admissionregistrationv1.MutatingAdmissionPolicyBinding, now time.Time) []any {
			return []any{b.Name, b.Spec.PolicyName, paramRef(b.Spec.ParamRef), age(b.CreationTimestamp.Time, now)}
		}),
	}
}

func paramKind(k *admissionregistrationv1.ParamKind) string {
	if k == nil {
		return "<unset>"
	}
	return k.APIVersion + "/" + k.Kind
}

func paramRef(r *admissionregistrationv1.ParamRef) string {
	switch {
	case r == nil:
		return "<unset>"
	case r.Name != "":
		return or(r.Namespace, "*") + "/" + r.Name
	}
	return r.Selector.String()
}

// policyChecker finds the expressions of a policy that do not compile. It skips empty ones, which
// validation has already reported.
type policyChecker struct {
	compiler  *expression.Compiler
	variables expression.Variables
	errs      field.ErrorList
}

func (r *policyChecker) check(path *field.Path, text string, err error) {
	if err != nil && strings.TrimSpace(text) != "" {
		r.errs = append(r.errs, field.Invalid(path, text, err.Error()))
	}
}

func (r *policyChecker) compile(path *field.Path, text string, vars expression.Variables, returns ...*cel.Type) {
	_, err := r.compiler.Compile(text, vars, returns...)
	r.check(path, text, err)
}

// newPolicyChecker compiles the match conditions and variables, which both kinds of policy have.
// Match conditions cannot use the variables; later expressions can if composed is set.
func newPolicyChecker(params *admissionregistrationv1.ParamKind, conditions []admissionregistrationv1.MatchCondition, variables []admissionregistrationv1.Variable, composed bool) *policyChecker {
	r := &policyChecker{compiler: expression.New(), variables: expression.Variables{Params: params != nil, Authorizer: true}}
	path := field.NewPath("spec")
	for i, c := range conditions {
		r.compile(path.Child("matchConditions").Index(i).Child("expression"), strings.TrimSpace(c.Expression), r.variables, cel.BoolType)
	}
	if composed {
		r.compiler = expression.NewComposed()
	}
	for i, v := range variables {
		r.check(path.Child("variables").Index(i).Child("expression"), v.Expression, r.compiler.Define(v.Name, v.Expression, r.variables))
	}
	return r
}

func compileValidations(s *admissionregistrationv1.ValidatingAdmissionPolicySpec) field.ErrorList {
	r, path := newPolicyChecker(s.ParamKind, s.MatchConditions, s.Variables, len(s.Variables) > 0), field.NewPath("spec")
	for i, v := range s.Validations {
		at := path.Child("validations").Index(i)
		r.compile(at.Child("expression"), v.Expression, r.variables, cel.BoolType)
		r.compile(at.Child("messageExpression"), v.MessageExpression, expression.Variables{Params: r.variables.Params}, cel.StringType)
	}
	for i, a := range s.AuditAnnotations {
		r.compile(path.Child("auditAnnotations").Index(i).Child("valueExpression"), a.ValueExpression, r.variables, cel.StringType, cel.NullType)
	}
	return r.errs
}

func compileMutations(s *admissionregistrationv1.MutatingAdmissionPolicySpec) field.ErrorList {
	r, path := newPolicyChecker(s.ParamKind, s.MatchConditions, s.Variables, true), field.NewPath("spec", "mutations")
	for i := range s.Mutations {
		m, at := &s.Mutations[i], path.Index(i)
		_, err := r.compiler.CompileMutation(m, r.variables.Params)
		switch {
		case m.PatchType == admissionregistrationv1.PatchTypeJSONPatch && m.JSONPatch != nil:
			r.check(at.Child("jsonPatch", "expression"), strings.TrimSpace(m.JSONPatch.Expression), err)
		case m.PatchType == admissionregistrationv1.PatchTypeApplyConfiguration && m.ApplyConfiguration != nil:
			r.check(at.Child("applyConfiguration", "expression"), strings.TrimSpace(m.ApplyConfiguration.Expression), err)
		}
	}
	return r.errs
}
