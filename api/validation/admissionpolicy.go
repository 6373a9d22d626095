package validation

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	"k8s.io/apimachinery/pkg/api/validate/content"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metavalidation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/client-go/util/jsonpath"
)

// ValidatingAdmissionPolicy validates a policy, except for its CEL expressions, which package
// registry compiles.
func ValidatingAdmissionPolicy(p, _ *admissionregistrationv1.ValidatingAdmissionPolicy) field.ErrorList {
	s, path := &p.Spec, field.NewPath("spec")
	errs := policyCommon(path, s.FailurePolicy, s.ParamKind, s.MatchConstraints, s.MatchConditions, s.Variables)
	if len(s.Validations) == 0 && len(s.AuditAnnotations) == 0 {
		for _, name := range []string{"validations", "auditAnnotations"} {
			errs = append(errs, field.Required(path.Child(name), "validations or auditAnnotations must contain at least one item"))
		}
	}
	for i := range s.Validations {
		errs = append(errs, policyValidation(path.Child("validations").Index(i), &s.Validations[i])...)
	}
	return append(errs, auditAnnotations(path.Child("auditAnnotations"), p.Name, s.AuditAnnotations)...)
}

// ValidatingAdmissionPolicyStatus validates the type-checking results and the conditions.
func ValidatingAdmissionPolicyStatus(p, _ *admissionregistrationv1.ValidatingAdmissionPolicy) (errs field.ErrorList) {
	path := field.NewPath("status")
	if types := p.Status.TypeChecking; types != nil {
		for i, w := range types.ExpressionWarnings {
			at := path.Child("typeChecking", "expressionWarnings").Index(i)
			errs = append(errs, required(at.Child("warning"), w.Warning)...)
			ref := strings.TrimSpace(w.FieldRef)
			if ref == "" {
				errs = append(errs, field.Required(at.Child("fieldRef"), ""))
			} else if err := jsonpath.New("spec").Parse("{" + ref + "}"); err != nil {
				errs = append(errs, field.Invalid(at.Child("fieldRef"), ref, fmt.Sprintf("invalid JSONPath: %v", err)))
			}
		}
	}
	return append(errs, metavalidation.ValidateConditions(p.Status.Conditions, path.Child("conditions"))...)
}

// MutatingAdmissionPolicy validates a mutating policy, except for its CEL expressions.
func MutatingAdmissionPolicy(p, _ *admissionregistrationv1.MutatingAdmissionPolicy) field.ErrorList {
	s, path := &p.Spec, field.NewPath("spec")
	errs := policyCommon(path, s.FailurePolicy, s.ParamKind, s.MatchConstraints, s.MatchConditions, s.Variables)
	if s.MatchConstraints != nil {
		errs = append(errs, mutableOperations(path.Child("matchConstraints"), s.MatchConstraints)...)
	}
	if len(s.Mutations) == 0 {
		errs = append(errs, field.Required(path.Child("mutations"), "mutations must contain at least one item"))
	}
	for i := range s.Mutations {
		errs = append(errs, mutation(path.Child("mutations").Index(i), &s.Mutations[i])...)
	}
	return append(errs, oneOf(path.Child("reinvocationPolicy"), s.ReinvocationPolicy, admissionregistrationv1.IfNeededReinvocationPolicy, admissionregistrationv1.NeverReinvocationPolicy)...)
}

// ValidatingAdmissionPolicyBinding validates the binding of a validating policy.
func ValidatingAdmissionPolicyBinding(b, _ *admissionregistrationv1.ValidatingAdmissionPolicyBinding) field.ErrorList {
	s, path := &b.Spec, field.NewPath("spec")
	errs := bindingCommon(path, s.PolicyName, s.ParamRef, s.MatchResources)
	at := path.Child("validationActions")
	for i, action := range s.ValidationActions {
		errs = append(errs, supportedValue(at.Index(i), action, admissionregistrationv1.Audit, admissionregistrationv1.Deny, admissionregistrationv1.Warn)...)
		if slices.Contains(s.ValidationActions[:i], action) {
			errs = append(errs, field.Duplicate(at.Index(i), action))
		}
	}
	if slices.Contains(s.ValidationActions, admissionregistrationv1.Deny) && slices.Contains(s.ValidationActions, admissionregistrationv1.Warn) {
		errs = append(errs, field.Invalid(at, s.ValidationActions,
			"must not contain both Deny and Warn (repeating the same validation failure information in the API response and headers serves no purpose)"))
	}
	if len(s.ValidationActions) == 0 {
		errs = append(errs, field.Required(at, ""))
	}
	return errs
}

// MutatingAdmissionPolicyBinding validates the binding of a mutating policy.
func MutatingAdmissionPolicyBinding(b, _ *admissionregistrationv1.MutatingAdmissionPolicyBinding) field.ErrorList {
	path := field.NewPath("spec")
	errs := bindingCommon(path, b.Spec.PolicyName, b.Spec.ParamRef, b.Spec.MatchResources)
	if b.Spec.MatchResources != nil {
		errs = append(errs, mutableOperations(path.Child("matchResources"), b.Spec.MatchResources)...)
	}
	return errs
}

// policyCommon validates the fields that both kinds of policy have.
func policyCommon(path *field.Path, failure *admissionregistrationv1.FailurePolicyType, params *admissionregistrationv1.ParamKind, match *admissionregistrationv1.MatchResources,
	conditions []admissionregistrationv1.MatchCondition, variables []admissionregistrationv1.Variable) (errs field.ErrorList) {
	if failure == nil {
		errs = append(errs, field.Required(path.Child("failurePolicy"), ""))
	} else {
		errs = append(errs, supportedValue(path.Child("failurePolicy"), *failure, admissionregistrationv1.Fail, admissionregistrationv1.Ignore)...)
	}
	if params != nil {
		errs = append(errs, paramKind(path.Child("paramKind"), params)...)
	}
	if match == nil {
		errs = append(errs, field.Required(path.Child("matchConstraints"), ""))
	} else {
		errs = append(errs, matchResources(path.Child("matchConstraints"), match)...)
		if len(match.ResourceRules) == 0 {
			errs = append(errs, field.Required(path.Child("matchConstraints", "resourceRules"), ""))
		}
	}
	errs = append(errs, matchConditions(path.Child("matchConditions"), conditions)...)
	for i, v := range variables {
		at := path.Child("variables").Index(i)
		switch {
		case strings.TrimSpace(v.Name) == "":
			errs = append(errs, field.Required(at.Child("name"), "name is not specified"))
		case !identifier.MatchString(v.Name) || slices.Contains(reserved, v.Name):
			errs = append(errs, field.Invalid(at.Child("name"), v.Name, "must be a valid CEL identifier"))
		}
		if strings.TrimSpace(v.Expression) == "" {
			errs = append(errs, field.Required(at.Child("expression"), "expression is not specified"))
		}
	}
	return errs
}

// The syntax and the reserved words of CEL identifiers.
var (
	identifier = regexp.MustCompile(`^[_a-zA-Z][_a-zA-Z0-9]*$`)
	reserved   = strings.Fields("true false null in as break const continue else for function if import let loop package namespace return var void while")
)

func paramKind(path *field.Path, k *admissionregistrationv1.ParamKind) (errs field.ErrorList) {
	at := path.Child("apiVersion")
	if k.APIVersion == "" {
		errs = append(errs, field.Required(at, ""))
	} else if version, err := schema.ParseGroupVersion(k.APIVersion); err != nil {
		errs = append(errs, field.Invalid(at, k.APIVersion, err.Error()))
	} else {
		if problems := validation.IsDNS1123Subdomain(version.Group); version.Group != "" && len(problems) > 0 {
			errs = append(errs, field.Invalid(at, version.Group, strings.Join(problems, ",")))
		}
		if version.Version == "" {
			errs = append(errs, field.Invalid(at, k.APIVersion, "version must be specified"))
		} else if problems := validation.IsDNS1035Label(version.Version); len(problems) > 0 {
			errs = append(errs, field.Invalid(at, version.Version, strings.Join(problems, ",")))
		}
	}
	if k.Kind == "" {
		errs = append(errs, field.Required(path.Child("kind"), ""))
	} else if problems := validation.IsDNS1035Label(strings.ToLower(k.Kind)); len(problems) > 0 {
		errs = append(errs, field.Invalid(path.Child("kind"), k.Kind, "may have mixed case, but should otherwise match: "+strings.Join(problems, ",")))
	}
	return errs
}

func matchResources(path *field.Path, m *admissionregistrationv1.MatchResources) (errs field.ErrorList) {
	if m.MatchPolicy == nil {
		errs = append(errs, field.Required(path.Child("matchPolicy"), ""))
	} else {
		errs = append(errs, supportedValue(path.Child("matchPolicy"), *m.MatchPolicy, admissionregistrationv1.Equivalent, admissionregistrationv1.Exact)...)
	}
	for _, s := range []struct {
		name     string
		selector *metav1.LabelSelector
	}{{"namespaceSelector", m.NamespaceSelector}, {"objectSelector", m.ObjectSelector}} {
		if s.selector == nil {
			errs = append(errs, field.Required(path.Child(s.name), ""))
		} else {
			errs = append(errs, metavalidation.ValidateLabelSelector(s.selector, metavalidation.LabelSelectorValidationOptions{}, path.Child(s.name))...)
		}
	}
	for _, list := range []struct {
		name  string
		rules []admissionregistrationv1.NamedRuleWithOperations
	}{{"resourceRules", m.ResourceRules}, {"excludeResourceRules", m.ExcludeResourceRules}} {
		for i := range list.rules {
			rule, at := &list.rules[i], path.Child(list.name).Index(i)
			for j, name := range rule.ResourceNames {
				errs = append(errs, invalid(at.Child("resourceNames").Index(j), name, content.IsPathSegmentName(name))...)
				if slices.Contains(rule.ResourceNames[:j], name) {
					errs = append(errs, field.Duplicate(at.Child("resourceNames").Index(j), name))
				}
			}
			errs = append(errs, webhookRule(at, &rule.RuleWithOperations)...)
		}
	}
	return errs
}

// mutableOperations allows only the operations that have an object to mutate.
func mutableOperations(path *field.Path, m *admissionregistrationv1.MatchResources) (errs field.ErrorList) {
	for i := range m.ResourceRules {
		for _, o := range m.ResourceRules[i].Operations {
			errs = append(errs, supportedValue(path.Child("resourceRules", "operations"), o, "*", "CONNECT", "CREATE", "UPDATE")...)
		}
	}
	return errs
}

func policyValidation(path *field.Path, v *admissionregistrationv1.Validation) (errs field.ErrorList) {
	const empty = "must be non-empty if specified"
	if strings.TrimSpace(v.Expression) == "" {
		errs = append(errs, field.Required(path.Child("expression"), "expression is not specified"))
	}
	if v.MessageExpression != "" && strings.TrimSpace(v.MessageExpression) == "" {
		errs = append(errs, field.Invalid(path.Child("messageExpression"), v.MessageExpression, empty))
	}
	message := strings.TrimSpace(v.Message)
	switch {
	case v.Message != "" && message == "":
		errs = append(errs, field.Invalid(path.Child("message"), v.Message, empty))
	case strings.ContainsAny(message, "\r\n"):
		errs = append(errs, field.Invalid(path.Child("message"), v.Message, "must not contain line breaks"))
	}
	if v.Reason != nil {
		errs = append(errs, supportedValue(path.Child("reason"), *v.Reason,
			metav1.StatusReasonForbidden, metav1.StatusReasonInvalid, metav1.StatusReasonRequestEntityTooLarge)...)
	}
	return errs
}

func auditAnnotations(path *field.Path, policy string, list []admissionregistrationv1.AuditAnnotation) (errs field.ErrorList) {
	const most, longest = 20, 5 << 10
	if len(list) > most {
		errs = append(errs, field.Invalid(path, list, fmt.Sprintf("must not have more than %d auditAnnotations", most)))
	}
	for i, a := range list {
		at := path.Index(i)
		if policy == "" {
			errs = append(errs, field.Invalid(at.Child("key"), a.Key, "requires metadata.name be non-empty"))
		} else {
			errs = append(errs, qualifiedName(at.Child("key"), policy+"/"+a.Key)...)
		}
		if value := strings.TrimSpace(a.ValueExpression); value == "" {
			errs = append(errs, field.Required(at.Child("valueExpression"), "valueExpression is not specified"))
		} else if len(value) > longest {
			errs = append(errs, field.Required(at.Child("valueExpression"), fmt.Sprintf("must not exceed %d bytes in length", longest)))
		}
		if slices.ContainsFunc(list[:i], func(o admissionregistrationv1.AuditAnnotation) bool { return o.Key == a.Key }) {
			errs = append(errs, field.Duplicate(at.Child("key"), a.Key))
		}
	}
	return errs
}

func mutation(path *field.Path, m *admissionregistrationv1.Mutation) (errs field.ErrorList) {
	expression := ""
	switch m.PatchType {
	case "":
		return field.ErrorList{field.Required(path.Child("patchType"), "")}
	case admissionregistrationv1.PatchTypeJSONPatch:
		if m.ApplyConfiguration != nil {
			errs = append(errs, field.Invalid(path.Child("applyConfiguration"), "{applyConfiguration}", "must not be specified when patchType is JSONPatch"))
		}
		path = path.Child("jsonPatch")
		if m.JSONPatch == nil {
			return append(errs, field.Required(path, "must be specified when patchType is JSONPatch"))
		}
		expression = m.JSONPatch.Expression
	case admissionregistrationv1.PatchTypeApplyConfiguration:
		if m.JSONPatch != nil {
			errs = append(errs, field.Invalid(path.Child("jsonPatch"), "{jsonPatch}", "must not be specified when patchType is ApplyConfiguration"))
		}
		path = path.Child("applyConfiguration")
		if m.ApplyConfiguration == nil {
			return append(errs, field.Required(path, "must be specified when patchType is ApplyConfiguration"))
		}
		expression = m.ApplyConfiguration.Expression
	default:
		return supportedValue(path.Child("patchType"), m.PatchType, admissionregistrationv1.PatchTypeApplyConfiguration, admissionregistrationv1.PatchTypeJSONPatch)
	}
	if strings.TrimSpace(expression) == "" {
		errs = append(errs, field.Required(path.Child("expression"), ""))
	}
	return errs
}

// bindingCommon validates the fields that both kinds of binding have.
func bindingCommon(path *field.Path, policy string, params *admissionregistrationv1.ParamRef, match *admissionregistrationv1.MatchResources) (errs field.ErrorList) {
	if policy == "" {
		errs = append(errs, field.Required(path.Child("policyName"), ""))
	} else {
		errs = append(errs, invalid(path.Child("policyName"), policy, apivalidation.NameIsDNSSubdomain(policy, false))...)
	}
	if params != nil {
		errs = append(errs, paramRef(path.Child("paramRef"), params)...)
	}
	if match != nil {
		errs = append(errs, matchResources(path.Child("matchResources"), match)...)
	}
	return errs
}

func paramRef(path *field.Path, r *admissionregistrationv1.ParamRef) (errs field.ErrorList) {
	if r.Name != "" {
		errs = append(errs, invalid(path.Child("name"), r.Name, content.IsPathSegmentName(r.Name))...)
	}
	if r.Selector != nil {
		errs = append(errs, metavalidation.ValidateLabelSelector(r.Selector, metavalidation.LabelSelectorValidationOptions{}, path.Child("selector"))...)
	}
	switch {
	case r.Name != "" && r.Selector != nil:
		for _, name := range []string{"name", "selector"} {
			errs = append(errs, field.Forbidden(path.Child(name), "name and selector are mutually exclusive"))
		}
	case r.Name == "" && r.Selector == nil:
		errs = append(errs, field.Required(path, "one of name or selector must be specified"))
	}
	if a := r.ParameterNotFoundAction; a == nil || *a == "" {
		errs = append(errs, field.Required(path.Child("parameterNotFoundAction"), ""))
	} else {
		errs = append(errs, supportedValue(path.Child("parameterNotFoundAction"), *a, admissionregistrationv1.DenyAction, admissionregistrationv1.AllowAction)...)
	}
	return errs
}
