package validation

import (
	"fmt"
	"slices"
	"strings"

	flowcontrolv1 "k8s.io/api/flowcontrol/v1"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/apiserver/pkg/apis/flowcontrol/bootstrap"
	"k8s.io/apiserver/pkg/util/shufflesharding"

	"github.com/xebec-io/xebec/api/semantic"
)

// FlowSchema validates a FlowSchema. The specs of the mandatory ones cannot be changed.
func FlowSchema(s, _ *flowcontrolv1.FlowSchema) (errs field.ErrorList) {
	path := field.NewPath("spec")
	spec := &s.Spec
	if at := path.Child("matchingPrecedence"); spec.MatchingPrecedence <= 0 {
		errs = append(errs, field.Invalid(at, spec.MatchingPrecedence, "must be a positive value"))
	} else if spec.MatchingPrecedence > flowcontrolv1.FlowSchemaMaxMatchingPrecedence {
		errs = append(errs, field.Invalid(at, spec.MatchingPrecedence, fmt.Sprintf("must not be greater than %v", flowcontrolv1.FlowSchemaMaxMatchingPrecedence)))
	} else if spec.MatchingPrecedence == 1 && s.Name != flowcontrolv1.FlowSchemaNameExempt {
		errs = append(errs, field.Invalid(at, spec.MatchingPrecedence, "only the schema named 'exempt' may have matchingPrecedence 1"))
	}
	if m, known := spec.DistinguisherMethod, []string{"ByNamespace", "ByUser"}; m != nil && !slices.Contains(known, string(m.Type)) {
		errs = append(errs, field.NotSupported(path.Child("distinguisherMethod", "type"), m, known))
	}
	if at := path.Child("priorityLevelConfiguration", "name"); spec.PriorityLevelConfiguration.Name == "" {
		errs = append(errs, field.Required(at, "must reference a priority level"))
	} else {
		errs = append(errs, dnsSubdomain(at, spec.PriorityLevelConfiguration.Name)...)
	}
	for i := range spec.Rules {
		errs = append(errs, flowRule(path.Child("rules").Index(i), &spec.Rules[i])...)
	}
	for _, fixed := range bootstrap.MandatoryFlowSchemas {
		if fixed.Name == s.Name && !semantic.Equal(fixed.Spec, s.Spec) {
			errs = append(errs, field.Invalid(path, s.Spec, fmt.Sprintf("spec of '%s' must equal the fixed value", s.Name)))
		}
	}
	return errs
}

func flowRule(path *field.Path, r *flowcontrolv1.PolicyRulesWithSubjects) (errs field.ErrorList) {
	if len(r.Subjects) == 0 {
		errs = append(errs, field.Required(path.Child("subjects"), "subjects must contain at least one value"))
	}
	for i := range r.Subjects {
		errs = append(errs, flowSubject(path.Child("subjects").Index(i), &r.Subjects[i])...)
	}
	if len(r.ResourceRules) == 0 && len(r.NonResourceRules) == 0 {
		errs = append(errs, field.Required(path, "at least one of resourceRules and nonResourceRules has to be non-empty"))
	}
	for i := range r.ResourceRules {
		errs = append(errs, flowResources(path.Child("resourceRules").Index(i), &r.ResourceRules[i])...)
	}
	for i, urls := range r.NonResourceRules {
		at := path.Child("nonResourceRules").Index(i)
		errs = append(errs, flowVerbs(at.Child("verbs"), urls.Verbs)...)
		errs = append(errs, allOrSome(at.Child("nonResourceURLs"), urls.NonResourceURLs, "nonResourceURLs must contain at least one value", "non-resource URLs", flowURL)...)
	}
	return errs
}

// flowSubject validates that a subject has the field for its kind and no other.
func flowSubject(path *field.Path, s *flowcontrolv1.Subject) (errs field.ErrorList) {
	kinds := []flowcontrolv1.SubjectKind{flowcontrolv1.SubjectKindGroup, flowcontrolv1.SubjectKindServiceAccount, flowcontrolv1.SubjectKindUser}
	if !slices.Contains(kinds, s.Kind) {
		return field.ErrorList{field.NotSupported(path.Child("kind"), s.Kind, kinds)}
	}
	for _, part := range []struct {
		kind  flowcontrolv1.SubjectKind
		field string
		there bool
	}{
		{flowcontrolv1.SubjectKindServiceAccount, "serviceAccount", s.ServiceAccount != nil},
		{flowcontrolv1.SubjectKindUser, "user", s.User != nil},
		{flowcontrolv1.SubjectKindGroup, "group", s.Group != nil},
	} {
		switch {
		case part.there && part.kind != s.Kind:
			errs = append(errs, field.Forbidden(path.Child(part.field), fmt.Sprintf("%s is forbidden when subject kind is not '%s'", part.field, part.kind)))
		case !part.there && part.kind == s.Kind:
			errs = append(errs, field.Required(path.Child(part.field), fmt.Sprintf("%s is required when subject kind is '%s'", part.field, part.kind)))
		}
	}
	switch {
	case s.Kind == flowcontrolv1.SubjectKindUser && s.User != nil:
		errs = append(errs, required(path.Child("user", "name"), s.User.Name)...)
	case s.Kind == flowcontrolv1.SubjectKindGroup && s.Group != nil:
		errs = append(errs, required(path.Child("group", "name"), s.Group.Name)...)
	case s.Kind == flowcontrolv1.SubjectKindServiceAccount && s.ServiceAccount != nil:
		at, account := path.Child("serviceAccount"), s.ServiceAccount
		if account.Name == "" {
			errs = append(errs, field.Required(at.Child("name"), ""))
		} else if account.Name != flowcontrolv1.NameAll {
			errs = append(errs, invalid(at.Child("name"), account.Name, apivalidation.ValidateServiceAccountName(account.Name, false))...)
		}
		if account.Namespace == "" {
			errs = append(errs, field.Required(at.Child("namespace"), "must specify namespace for service account"))
		} else {
			errs = append(errs, dnsLabel(at.Child("namespace"), account.Namespace)...)
		}
	}
	return errs
}

func flowResources(path *field.Path, r *flowcontrolv1.ResourcePolicyRule) (errs field.ErrorList) {
	anything := func(*field.Path, string) field.ErrorList { return nil }
	errs = append(errs, flowVerbs(path.Child("verbs"), r.Verbs)...)
	errs = append(errs, allOrSome(path.Child("apiGroups"), r.APIGroups, "resource rules must supply at least one api group", "api groups", anything)...)
	errs = append(errs, allOrSome(path.Child("resources"), r.Resources, "resource rules must supply at least one resource", "resources", anything)...)
	if len(r.Namespaces) == 0 && r.ClusterScope {
		return errs
	}
	return append(errs, allOrSome(path.Child("namespaces"), r.Namespaces, "resource rules that are not cluster scoped must supply at least one namespace", "namespaces",
		func(at *field.Path, name string) (errs field.ErrorList) {
			for _, message := range apivalidation.ValidateNamespaceName(name, false) {
				errs = append(errs, field.Invalid(at, name, "each member of this list must be '*' or a DNS-1123 label; "+message))
			}
			return errs
		})...)
}

// allOrSome validates a list that is either the single wildcard "*" or explicit values.
func allOrSome(path *field.Path, list []string, missing, others string, check func(*field.Path, string) field.ErrorList) (errs field.ErrorList) {
	switch {
	case len(list) == 0:
		return field.ErrorList{field.Required(path, missing)}
	case slices.Contains(list, "*"):
		if len(list) > 1 {
			return field.ErrorList{field.Invalid(path, list, "if '*' is present, must not specify other "+others)}
		}
		return nil
	}
	for i, member := range list {
		errs = append(errs, check(path.Index(i), member)...)
	}
	return errs
}

func flowVerbs(path *field.Path, verbs []string) field.ErrorList {
	supported := []string{"create", "delete", "deletecollection", "get", "list", "patch", "proxy", "update", "watch"}
	known := func(v string) bool { return slices.Contains(supported, v) }
	if len(verbs) > 0 && !slices.Contains(verbs, "*") && slices.ContainsFunc(verbs, func(v string) bool { return !known(v) }) {
		return field.ErrorList{field.NotSupported(path, verbs, supported)}
	}
	return allOrSome(path, verbs, "verbs must contain at least one value", "verbs", func(*field.Path, string) field.ErrorList { return nil })
}

func flowURL(path *field.Path, url string) field.ErrorList {
	message := ""
	switch stars := strings.Count(url, "*"); {
	case url == "":
		message = "must not be empty"
	case !strings.HasPrefix(url, "/"):
		message = "must start with slash"
	case strings.Contains(url, " "):
		message = "must not contain white-space"
	case strings.Contains(url, "//"):
		message = "must not contain double slash"
	case stars > 1, stars == 1 && !strings.HasSuffix(url, "/*"):
		message = "wildcard can only do suffix matching"
	default:
		return nil
	}
	return field.ErrorList{field.Invalid(path, url, message)}
}

// FlowSchemaStatus checks the conditions that the API server sets.
func FlowSchemaStatus(s, _ *flowcontrolv1.FlowSchema) field.ErrorList {
	return uniqueConditions(s.Status.Conditions, func(c flowcontrolv1.FlowSchemaCondition) string { return string(c.Type) })
}

// PriorityLevelConfigurationStatus validates the conditions of a priority level. No component sets
// any.
func PriorityLevelConfigurationStatus(l, _ *flowcontrolv1.PriorityLevelConfiguration) field.ErrorList {
	return uniqueConditions(l.Status.Conditions, func(c flowcontrolv1.PriorityLevelConfigurationCondition) string { return string(c.Type) })
}

func uniqueConditions[T any](list []T, kind func(T) string) (errs field.ErrorList) {
	seen := map[string]bool{}
	for i, c := range list {
		at, name := field.NewPath("status", "conditions").Index(i).Child("type"), kind(c)
		if seen[name] {
			errs = append(errs, field.Duplicate(at, name))
		}
		seen[name] = true
		errs = append(errs, required(at, name)...)
	}
	return errs
}

// maxFlowQueues limits the number of queues of a priority level.
const maxFlowQueues = 10_000_000

// PriorityLevelConfiguration validates a priority level's concurrency shares and its limit
// response.
func PriorityLevelConfiguration(l, _ *flowcontrolv1.PriorityLevelConfiguration) (errs field.ErrorList) {
	path := field.NewPath("spec")
	spec := &l.Spec
	exempt := spec.Type == flowcontrolv1.PriorityLevelEnablementExempt
	if (l.Name == flowcontrolv1.PriorityLevelConfigurationNameExempt) != exempt {
		errs = append(errs, field.Invalid(path.Child("type"), spec.Type, "must be 'Exempt' if and only if `name` is 'exempt'"))
	}
	errs = append(errs, oneOf(path.Child("type"), spec.Type, "Exempt", "Limited")...)
	if e := spec.Exempt; e != nil && exempt {
		errs = append(errs, seatShare(path.Child("exempt"), e.NominalConcurrencyShares, e.LendablePercent)...)
	} else if e != nil {
		errs = append(errs, field.Forbidden(path.Child("exempt"), ""))
	}
	errs = append(errs, unionMember(spec.Type == flowcontrolv1.PriorityLevelEnablementLimited, path.Child("limited"), spec.Limited, limitedLevel)...)
	for _, fixed := range bootstrap.MandatoryPriorityLevelConfigurations {
		if fixed.Name != l.Name {
			continue
		}
		own, but := *spec, ""
		if exempt {
			// Its shares may be changed.
			own.Exempt, but = fixed.Spec.Exempt, " except the 'spec.exempt' field"
		}
		if !semantic.Equal(fixed.Spec, own) {
			errs = append(errs, field.Invalid(path, *spec, fmt.Sprintf("spec of '%s'%s must equal the fixed value", l.Name, but)))
		}
	}
	return errs
}

func seatShare(path *field.Path, shares, lendable *int32) (errs field.ErrorList) {
	if shares != nil && *shares < 0 {
		errs = append(errs, field.Invalid(path.Child("nominalConcurrencyShares"), *shares, "must be a non-negative integer"))
	}
	if lendable != nil && (*lendable < 0 || *lendable > 100) {
		errs = append(errs, field.Invalid(path.Child("lendablePercent"), *lendable, "must be between 0 and 100, inclusive"))
	}
	return errs
}

func limitedLevel(path *field.Path, l *flowcontrolv1.LimitedPriorityLevelConfiguration) field.ErrorList {
	errs := seatShare(path, l.NominalConcurrencyShares, l.LendablePercent)
	if l.BorrowingLimitPercent != nil && *l.BorrowingLimitPercent < 0 {
		errs = append(errs, field.Invalid(path.Child("borrowingLimitPercent"), *l.BorrowingLimitPercent, "if specified, must be a non-negative integer"))
	}
	at, response := path.Child("limitResponse"), &l.LimitResponse
	errs = append(errs, oneOf(at.Child("type"), response.Type, flowcontrolv1.LimitResponseTypeQueue, flowcontrolv1.LimitResponseTypeReject)...)
	return append(errs, unionMember(response.Type == flowcontrolv1.LimitResponseTypeQueue, at.Child("queuing"), response.Queuing, queuing)...)
}

// unionMember validates a field that is required if it is chosen, and forbidden otherwise.
func unionMember[T any](chosen bool, path *field.Path, part *T, check func(*field.Path, *T) field.ErrorList) field.ErrorList {
	switch {
	case chosen && part != nil:
		return check(path, part)
	case chosen:
		return field.ErrorList{field.Required(path, "")}
	case part != nil:
		return field.ErrorList{field.Forbidden(path, "")}
	}
	return nil
}

func queuing(path *field.Path, q *flowcontrolv1.QueuingConfiguration) (errs field.ErrorList) {
	if q.QueueLengthLimit <= 0 {
		errs = append(errs, field.Invalid(path.Child("queueLengthLimit"), q.QueueLengthLimit, "must be positive"))
	}
	if q.Queues <= 0 {
		errs = append(errs, field.Invalid(path.Child("queues"), q.Queues, "must be positive"))
	} else if q.Queues > maxFlowQueues {
		errs = append(errs, field.Invalid(path.Child("queues"), q.Queues, fmt.Sprintf("must not be greater than %d", maxFlowQueues)))
	}
	at := path.Child("handSize")
	if q.HandSize <= 0 {
		return append(errs, field.Invalid(at, q.HandSize, "must be positive"))
	}
	if q.HandSize > q.Queues {
		return append(errs, field.Invalid(at, q.HandSize, fmt.Sprintf("should not be greater than queues (%d)", q.Queues)))
	}
	if bits := shufflesharding.RequiredEntropyBits(int(q.Queues), int(q.HandSize)); bits > shufflesharding.MaxHashBits {
		errs = append(errs, field.Invalid(at, q.HandSize,
			fmt.Sprintf("required entropy bits of deckSize %d and handSize %d should not be greater than %d", q.Queues, q.HandSize, shufflesharding.MaxHashBits)))
	}
	return errs
}
