package validation

import (
	"fmt"
	"net/url"
	"slices"
	"strings"

	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	metavalidation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

// ValidatingWebhookConfiguration validates webhooks, except for the CEL in their match conditions,
// which package registry compiles.
func ValidatingWebhookConfiguration(c, _ *admissionregistrationv1.ValidatingWebhookConfiguration) (errs field.ErrorList) {
	names := map[string]bool{}
	for i, w := range c.Webhooks {
		errs = append(errs, webhook(field.NewPath("webhooks").Index(i), names, &admissionregistrationv1.MutatingWebhook{
			Name: w.Name, ClientConfig: w.ClientConfig, Rules: w.Rules, FailurePolicy: w.FailurePolicy, MatchPolicy: w.MatchPolicy, NamespaceSelector: w.NamespaceSelector,
			ObjectSelector: w.ObjectSelector, SideEffects: w.SideEffects, TimeoutSeconds: w.TimeoutSeconds, AdmissionReviewVersions: w.AdmissionReviewVersions, MatchConditions: w.MatchConditions,
		})...)
	}
	return errs
}

// MutatingWebhookConfiguration applies the same rules to mutating webhooks, and validates their
// reinvocationPolicy.
func MutatingWebhookConfiguration(c, _ *admissionregistrationv1.MutatingWebhookConfiguration) (errs field.ErrorList) {
	names := map[string]bool{}
	for i := range c.Webhooks {
		w, path := &c.Webhooks[i], field.NewPath("webhooks").Index(i)
		errs = append(errs, webhook(path, names, w)...)
		if p := w.ReinvocationPolicy; p != nil {
			errs = append(errs, supportedValue(path.Child("reinvocationPolicy"), *p, admissionregistrationv1.IfNeededReinvocationPolicy, admissionregistrationv1.NeverReinvocationPolicy)...)
		}
	}
	return errs
}

func webhook(path *field.Path, names map[string]bool, w *admissionregistrationv1.MutatingWebhook) field.ErrorList {
	errs := validation.IsFullyQualifiedName(path.Child("name"), w.Name)
	if names[w.Name] && w.Name != "" {
		errs = append(errs, field.Duplicate(path.Child("name"), w.Name))
	}
	names[w.Name] = true
	for i := range w.Rules {
		errs = append(errs, webhookRule(path.Child("rules").Index(i), &w.Rules[i])...)
	}
	if p := w.FailurePolicy; p != nil {
		errs = append(errs, supportedValue(path.Child("failurePolicy"), *p, admissionregistrationv1.Fail, admissionregistrationv1.Ignore)...)
	}
	if p := w.MatchPolicy; p != nil {
		errs = append(errs, supportedValue(path.Child("matchPolicy"), *p, admissionregistrationv1.Equivalent, admissionregistrationv1.Exact)...)
	}
	if s := w.SideEffects; s == nil {
		errs = append(errs, field.Required(path.Child("sideEffects"), "must specify one of None, NoneOnDryRun"))
	} else {
		errs = append(errs, supportedValue(path.Child("sideEffects"), *s, admissionregistrationv1.SideEffectClassNone, admissionregistrationv1.SideEffectClassNoneOnDryRun)...)
	}
	if t := w.TimeoutSeconds; t != nil && (*t < 1 || *t > 30) {
		errs = append(errs, field.Invalid(path.Child("timeoutSeconds"), *t, "the timeout value must be between 1 and 30 seconds"))
	}
	errs = append(errs, metavalidation.ValidateLabelSelector(w.NamespaceSelector, metavalidation.LabelSelectorValidationOptions{}, path.Child("namespaceSelector"))...)
	errs = append(errs, metavalidation.ValidateLabelSelector(w.ObjectSelector, metavalidation.LabelSelectorValidationOptions{}, path.Child("objectSelector"))...)
	errs = append(errs, webhookServer(path.Child("clientConfig"), &w.ClientConfig)...)
	errs = append(errs, reviewVersions(path.Child("admissionReviewVersions"), w.AdmissionReviewVersions)...)
	return append(errs, matchConditions(path.Child("matchConditions"), w.MatchConditions)...)
}

func webhookRule(path *field.Path, r *admissionregistrationv1.RuleWithOperations) (errs field.ErrorList) {
	if len(r.Operations) == 0 {
		errs = append(errs, field.Required(path.Child("operations"), ""))
	}
	if len(r.Operations) > 1 && slices.Contains(r.Operations, admissionregistrationv1.OperationAll) {
		errs = append(errs, field.Invalid(path.Child("operations"), r.Operations, "if '*' is present, must not specify other operations"))
	}
	for i, o := range r.Operations {
		errs = append(errs, supportedValue(path.Child("operations").Index(i), o, admissionregistrationv1.OperationAll, admissionregistrationv1.Connect,
			admissionregistrationv1.Create, admissionregistrationv1.Delete, admissionregistrationv1.Update)...)
	}
	for _, f := range []struct {
		name, others string
		list         []string
	}{{"apiGroups", "API groups", r.APIGroups}, {"apiVersions", "API versions", r.APIVersions}} {
		if len(f.list) == 0 {
			errs = append(errs, field.Required(path.Child(f.name), ""))
		}
		if len(f.list) > 1 && slices.Contains(f.list, "*") {
			errs = append(errs, field.Invalid(path.Child(f.name), f.list, "if '*' is present, must not specify other "+f.others))
		}
	}
	for i, v := range r.APIVersions {
		if v == "" {
			errs = append(errs, field.Required(path.Child("apiVersions").Index(i), ""))
		}
	}
	if s := r.Scope; s != nil {
		errs = append(errs, supportedValue(path.Child("scope"), *s, admissionregistrationv1.AllScopes, admissionregistrationv1.ClusterScope, admissionregistrationv1.NamespacedScope)...)
	}
	return append(errs, ruleResources(path.Child("resources"), r.Resources)...)
}

// ruleResources validates names such as pods, pods/status, pods/* and */*. They must not overlap.
func ruleResources(path *field.Path, list []string) (errs field.ErrorList) {
	if len(list) == 0 {
		return field.ErrorList{field.Required(path, "")}
	}
	plain := false
	// all holds the resources with all subresources, and every the subresources of all resources.
	all, every := map[string]bool{}, map[string]bool{}
	for i, name := range list {
		if name == "" {
			errs = append(errs, field.Required(path.Index(i), ""))
			continue
		}
		resource, sub, ok := strings.Cut(name, "/")
		if !ok {
			plain = plain || name != "*"
			continue
		}
		if all[resource] {
			errs = append(errs, field.Invalid(path.Index(i), name, fmt.Sprintf("if '%s/*' is present, must not specify %s", resource, name)))
		}
		if every[sub] {
			errs = append(errs, field.Invalid(path.Index(i), name, fmt.Sprintf("if '*/%s' is present, must not specify %s", sub, name)))
		}
		all[resource], every[sub] = all[resource] || sub == "*", every[sub] || resource == "*"
	}
	if len(list) > 1 && slices.Contains(list, "*/*") {
		errs = append(errs, field.Invalid(path, list, "if '*/*' is present, must not specify other resources"))
	}
	if plain && slices.Contains(list, "*") {
		errs = append(errs, field.Invalid(path, list, "if '*' is present, must not specify other resources without subresources"))
	}
	return errs
}

func webhookServer(path *field.Path, c *admissionregistrationv1.WebhookClientConfig) (errs field.ErrorList) {
	switch s := c.Service; {
	case (c.URL == nil) == (s == nil):
		return field.ErrorList{field.Required(path, "exactly one of url or service is required")}
	case c.URL != nil:
		return webhookURL(path.Child("url"), *c.URL)
	default:
		path = path.Child("service")
		if s.Name == "" {
			errs = append(errs, field.Required(path.Child("name"), "service name is required"))
		}
		if s.Namespace == "" {
			errs = append(errs, field.Required(path.Child("namespace"), "service namespace is required"))
		}
		if s.Port != nil {
			for _, text := range validation.IsValidPortNum(int(*s.Port)) {
				errs = append(errs, field.Invalid(path.Child("port"), *s.Port, "port is not valid: "+text))
			}
		}
		if s.Path != nil {
			errs = append(errs, webhookPath(path.Child("path"), *s.Path)...)
		}
		return errs
	}
}

func webhookURL(path *field.Path, text string) (errs field.ErrorList) {
	const form = "; desired format: https://host[/path]"
	u, err := url.Parse(text)
	if err != nil {
		return field.ErrorList{field.Required(path, "url must be a valid URL: "+err.Error()+form)}
	}
	user := ""
	if u.User != nil {
		user = u.User.String()
	}
	for _, wrong := range []struct {
		is            bool
		value, reason string
	}{
		{u.Scheme != "https", u.Scheme, "'https' is the only allowed URL scheme"},
		{u.Host == "", u.Host, "host must be specified"},
		{user != "", user, "user information is not permitted in the URL"},
		{u.Fragment != "", u.Fragment, "fragments are not permitted in the URL"},
		{u.RawQuery != "", u.RawQuery, "query parameters are not permitted in the URL"},
	} {
		if wrong.is {
			errs = append(errs, field.Invalid(path, wrong.value, wrong.reason+form))
		}
	}
	return errs
}

func webhookPath(path *field.Path, value string) (errs field.ErrorList) {
	rest, ok := strings.CutPrefix(value, "/")
	if !ok && value != "" {
		errs = append(errs, field.Invalid(path, value, "must start with a '/'"))
	}
	if rest == "" {
		return nil
	}
	steps := strings.Split(strings.TrimSuffix(rest, "/"), "/")
	for i, step := range steps {
		if step == "" {
			errs = append(errs, field.Invalid(path, value, fmt.Sprintf("segment[%d] may not be empty", i)))
			continue
		}
		for _, text := range validation.IsDNS1123Subdomain(step) {
			errs = append(errs, field.Invalid(path, value, fmt.Sprintf("segment[%d]: %v", i, text)))
		}
	}
	return errs
}

func reviewVersions(path *field.Path, versions []string) (errs field.ErrorList) {
	if len(versions) == 0 {
		return field.ErrorList{field.Required(path, "must specify one of v1, v1beta1")}
	}
	for i, v := range versions {
		if slices.Contains(versions[:i], v) {
			errs = append(errs, field.Invalid(path.Index(i), v, "duplicate version"))
			continue
		}
		errs = append(errs, invalid(path.Index(i), v, validation.IsDNS1035Label(v))...)
	}
	if !slices.Contains(versions, "v1") && !slices.Contains(versions, "v1beta1") {
		errs = append(errs, field.Invalid(path, versions, "must include at least one of v1, v1beta1"))
	}
	return errs
}

func matchConditions(path *field.Path, list []admissionregistrationv1.MatchCondition) (errs field.ErrorList) {
	const most = 64
	if len(list) > most {
		errs = append(errs, field.TooMany(path, len(list), most))
	}
	names := map[string]bool{}
	for i, c := range list {
		at := path.Index(i)
		if strings.TrimSpace(c.Expression) == "" {
			errs = append(errs, field.Required(at.Child("expression"), ""))
		}
		if c.Name == "" {
			errs = append(errs, field.Required(at.Child("name"), ""))
			continue
		}
		errs = append(errs, qualifiedName(at.Child("name"), c.Name)...)
		if names[c.Name] {
			errs = append(errs, field.Duplicate(at.Child("name"), c.Name))
		}
		names[c.Name] = true
	}
	return errs
}
