package admission

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"time"

	jsonpatch "gopkg.in/evanphx/json-patch.v4"
	admissionv1 "k8s.io/api/admission/v1"
	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/uuid"
	celconfig "k8s.io/apiserver/pkg/apis/cel"

	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/codec"
	"github.com/xebec-io/xebec/apiserver/expression"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/apiserver/webhook"
)

// hook is a compiled mutating or validating webhook. A validating webhook has the same fields
// except for reinvocationPolicy.
type hook struct {
	admissionregistrationv1.MutatingWebhook
	configuration string
	matcher       matcher
	conditions    []*expression.Program
}

// hooks returns the mutating or the validating webhooks, in call order.
func hooks(cluster Cluster, resource string) (all []*hook, err error) {
	configurations, err := cluster.Made(schema.GroupResource{Group: admissionregistrationv1.GroupName, Resource: resource}, readHooks)
	for _, c := range configurations {
		all = append(all, c.([]*hook)...)
	}
	return all, err
}

// conditionExpressions compiles the match conditions of webhooks, which cannot define variables.
var conditionExpressions = expression.New()

func readHooks(configuration registry.Object) any {
	var all []*hook
	add := func(w admissionregistrationv1.MutatingWebhook) {
		h := &hook{MutatingWebhook: w, configuration: configuration.GetName(), matcher: newMatcher(w.MatchPolicy, w.ObjectSelector, w.NamespaceSelector)}
		for _, rule := range w.Rules {
			h.matcher.rules = append(h.matcher.rules, admissionregistrationv1.NamedRuleWithOperations{RuleWithOperations: rule})
		}
		for _, c := range w.MatchConditions {
			// A compile error is returned on evaluation.
			p, _ := conditionExpressions.Compile(c.Expression, expression.Variables{Authorizer: true})
			h.conditions = append(h.conditions, p)
		}
		all = append(all, h)
	}
	switch c := configuration.(type) {
	case *admissionregistrationv1.MutatingWebhookConfiguration:
		for _, w := range c.Webhooks {
			add(w)
		}
	case *admissionregistrationv1.ValidatingWebhookConfiguration:
		for _, w := range c.Webhooks {
			add(admissionregistrationv1.MutatingWebhook{
				Name: w.Name, ClientConfig: w.ClientConfig, Rules: w.Rules, FailurePolicy: w.FailurePolicy, MatchPolicy: w.MatchPolicy, NamespaceSelector: w.NamespaceSelector,
				ObjectSelector: w.ObjectSelector, SideEffects: w.SideEffects, TimeoutSeconds: w.TimeoutSeconds, AdmissionReviewVersions: w.AdmissionReviewVersions,
				MatchConditions: w.MatchConditions,
			})
		}
	}
	return all
}

// exemptFromWebhooks reports whether webhooks skip a request. They skip requests for the group
// admissionregistration.k8s.io, so that a broken webhook can be removed. They also skip the API
// server's own deletions: otherwise the custom resources of a deleted CRD would remain for as long
// as their webhook does.
func exemptFromWebhooks(a *Attributes) bool {
	return a.Admitted || a.Resource.Group == admissionregistrationv1.GroupName || a.Operation == Delete && a.User == nil
}

// mutateByWebhooks calls every matching mutating webhook, in sequence.
func mutateByWebhooks(ctx context.Context, a *Attributes, cluster Cluster) error {
	if exemptFromWebhooks(a) {
		return nil
	}
	all, err := hooks(cluster, "mutatingwebhookconfigurations")
	if err != nil {
		return err
	}
	for _, h := range all {
		key := invocation{kind: "webhook", name: h.configuration, part: h.Name}
		if !a.reinvocation.includes(key) {
			continue
		}
		asked, err := h.mutate(ctx, a, cluster)
		if err != nil {
			return err
		}
		if asked && h.ReinvocationPolicy != nil && *h.ReinvocationPolicy == admissionregistrationv1.IfNeededReinvocationPolicy {
			a.reinvocation.register(key)
		}
	}
	return nil
}

func (h *hook) mutate(ctx context.Context, a *Attributes, cluster Cluster) (asked bool, err error) {
	as, response, err := h.call(ctx, a, cluster)
	if err != nil || response == nil {
		return false, err
	}
	if !response.Allowed {
		return true, h.denial(response.Result)
	}
	if len(response.Patch) == 0 || a.Object == nil {
		return true, nil
	}
	obj, err := a.convert(a.Object, a.Resource, as)
	if err == nil {
		obj, err = a.patched(obj, as, response.Patch)
	}
	if err == nil {
		err = a.mutated(obj, as)
	}
	if err != nil {
		return true, h.failed(a, err)
	}
	return true, nil
}

// patched applies a JSON patch to an object.
func (a *Attributes) patched(obj registry.Object, r *registry.Resource, patch []byte) (registry.Object, error) {
	operations, err := jsonpatch.DecodePatch(patch)
	if err != nil {
		return nil, err
	}
	before, err := codec.Encode(obj, a.kind(r), codec.JSON)
	if err != nil {
		return nil, err
	}
	after, err := operations.Apply(before)
	if err != nil {
		return nil, err
	}
	fresh, unmarshal := r.New(), r.Unmarshal
	if !a.Sent.Empty() {
		fresh, unmarshal = reflect.New(reflect.TypeOf(obj).Elem()).Interface().(registry.Object), nil
	}
	if _, err := codec.Unmarshal(after, fresh, unmarshal); err != nil {
		return nil, err
	}
	fresh.GetObjectKind().SetGroupVersionKind(obj.GetObjectKind().GroupVersionKind())
	return fresh, nil
}

// validateByWebhooks calls all matching validating webhooks concurrently. One denial rejects the
// request.
func validateByWebhooks(ctx context.Context, a *Attributes, cluster Cluster) error {
	if exemptFromWebhooks(a) {
		return nil
	}
	all, err := hooks(cluster, "validatingwebhookconfigurations")
	if err != nil || len(all) == 0 {
		return err
	}
	errs := make(chan error, len(all))
	for i := range all {
		go func() {
			_, response, err := all[i].call(ctx, a, cluster)
			if err == nil && response != nil && !response.Allowed {
				err = all[i].denial(response.Result)
			}
			errs <- err
		}()
	}
	for range all { // wait for all; each call has a timeout
		if e := <-errs; e != nil && err == nil {
			err = e
		}
	}
	return err
}

// call returns the webhook's response and the version of the resource that was sent to it. Both are
// nil if the webhook does not match, or if it failed and its failurePolicy is Ignore.
func (h *hook) call(ctx context.Context, a *Attributes, cluster Cluster) (*registry.Resource, *admissionv1.AdmissionResponse, error) {
	as := h.matcher.match(a, cluster)
	if as == nil {
		return nil, nil, nil
	}
	selected, err := h.matcher.selects(ctx, a, cluster)
	if err != nil || !selected {
		return nil, nil, err
	}
	request := newAdmissionRequest(a, as)
	if matches, err := h.conditionsHold(ctx, a, as, request, cluster); err != nil || !matches {
		return nil, nil, err
	}
	if err := addObjects(request, a, as); err != nil {
		return nil, nil, err
	}
	if s := h.SideEffects; a.DryRun && (s == nil || *s != admissionregistrationv1.SideEffectClassNone && *s != admissionregistrationv1.SideEffectClassNoneOnDryRun) {
		return nil, nil, apierrors.NewBadRequest(fmt.Sprintf("admission webhook %q does not support dry run", h.Name))
	}
	seconds := int32(10)
	if h.TimeoutSeconds != nil {
		seconds = *h.TimeoutSeconds
	}
	limited, cancel := context.WithTimeout(ctx, time.Duration(seconds)*time.Second)
	defer cancel()
	review := &admissionv1.AdmissionReview{TypeMeta: metav1.TypeMeta{APIVersion: admissionv1.SchemeGroupVersion.String(), Kind: "AdmissionReview"}, Request: request}
	response := &admissionv1.AdmissionReview{}
	if err = cluster.Ask(limited, server(&h.ClientConfig), review, response); err == nil {
		err = verifyResponse(request, response)
	}
	if err != nil {
		return nil, nil, h.failed(a, err)
	}
	for _, text := range response.Response.Warnings {
		a.warn(text)
	}
	for key, value := range response.Response.AuditAnnotations {
		a.annotate(h.Name+"/"+key, value)
	}
	return as, response.Response, nil
}

// verifyResponse checks that an AdmissionReview is a well-formed response to the request.
func verifyResponse(request *admissionv1.AdmissionRequest, response *admissionv1.AdmissionReview) error {
	switch r := response.Response; {
	case response.Kind != "AdmissionReview" || response.APIVersion != admissionv1.SchemeGroupVersion.String():
		return fmt.Errorf("expected webhook response of %s, Kind=AdmissionReview, got %s, Kind=%s", admissionv1.SchemeGroupVersion, response.APIVersion, response.Kind)
	case r == nil:
		return errors.New("webhook response was absent")
	case r.UID != request.UID:
		return fmt.Errorf("expected response.uid=%q, got %q", request.UID, r.UID)
	case len(r.Patch) > 0 && (r.PatchType == nil || *r.PatchType != admissionv1.PatchTypeJSONPatch):
		return errors.New("webhook returned response.patch but not response.patchType=JSONPatch")
	}
	return nil
}

// failed applies the webhook's failurePolicy to an error.
func (h *hook) failed(a *Attributes, err error) error {
	err = fmt.Errorf("failed calling webhook %q: %w", h.Name, err)
	if h.FailurePolicy != nil && *h.FailurePolicy == admissionregistrationv1.Ignore {
		a.warn(err.Error())
		return nil
	}
	return apierrors.NewInternalError(err)
}

// denial returns the API error for a request that the webhook denied.
func (h *hook) denial(result *metav1.Status) error {
	status := metav1.Status{}
	if result != nil {
		status = *result
	}
	status.Status = metav1.StatusFailure
	if status.Code < 400 {
		status.Code = 400
	}
	text := fmt.Sprintf("admission webhook %q denied the request", h.Name)
	switch {
	case status.Message != "":
		status.Message = text + ": " + status.Message
	case status.Reason != "":
		status.Message = text + ": " + string(status.Reason)
	default:
		status.Message = text + " without explanation"
	}
	return &apierrors.StatusError{ErrStatus: status}
}

func server(c *admissionregistrationv1.WebhookClientConfig) *webhook.Server {
	s := &webhook.Server{URL: c.URL, CABundle: c.CABundle}
	if c.Service != nil {
		s.Service = &webhook.Service{Namespace: c.Service.Namespace, Name: c.Service.Name, Port: 443}
		if c.Service.Port != nil {
			s.Service.Port = *c.Service.Port
		}
		if c.Service.Path != nil {
			s.Service.Path = *c.Service.Path
		}
	}
	return s
}

// conditionsHold evaluates the webhook's match conditions.
func (h *hook) conditionsHold(ctx context.Context, a *Attributes, as *registry.Resource, request *admissionv1.AdmissionRequest, cluster Cluster) (bool, error) {
	if len(h.conditions) == 0 {
		return true, nil
	}
	activation, err := a.activation(as, request, cluster)
	if err != nil {
		return false, err
	}
	holds, err := conditionExpressions.Evaluate(ctx, activation, celconfig.RuntimeCELCostBudgetMatchConditions).All(h.conditions)
	if err != nil && (h.FailurePolicy == nil || *h.FailurePolicy != admissionregistrationv1.Ignore) {
		return false, forbidden(a, "%w", err)
	}
	return holds, nil
}

// apiServerUser is the user of the API server's own writes.
var apiServerUser = &authn.User{Name: "system:apiserver", Groups: []string{authn.Masters, authn.Authenticated}}

// newAdmissionRequest returns the AdmissionRequest for a request, without the objects.
func newAdmissionRequest(a *Attributes, as *registry.Resource) *admissionv1.AdmissionRequest {
	kind := func(r *registry.Resource) metav1.GroupVersionKind {
		return metav1.GroupVersionKind(a.kind(r))
	}
	resource := func(r *registry.Resource) metav1.GroupVersionResource {
		return metav1.GroupVersionResource{Group: r.Group, Version: r.Version, Resource: r.Name}
	}
	original, requested := kind(a.Resource), resource(a.Resource)
	user := a.User
	if user == nil {
		user = apiServerUser
	}
	request := &admissionv1.AdmissionRequest{
		UID: uuid.NewUUID(), Kind: kind(as), Resource: resource(as), SubResource: a.Subresource,
		RequestKind: &original, RequestResource: &requested, RequestSubResource: a.Subresource,
		Name: a.Name, Namespace: a.Namespace, Operation: admissionv1.Operation(operationNames[a.Operation]), DryRun: &a.DryRun,
		UserInfo: user.Info(),
	}
	if isNamespace(a.Resource) { // as in Kubernetes, a namespace is in itself
		request.Namespace = a.Name
	}
	request.Options.Object = a.options()
	return request
}

// options returns the options of the operation. For Connect, Object holds them.
func (a *Attributes) options() runtime.Object {
	var dryRun []string
	if a.DryRun {
		dryRun = []string{metav1.DryRunAll}
	}
	kind := func(name string) metav1.TypeMeta {
		return metav1.TypeMeta{Kind: name, APIVersion: metav1.SchemeGroupVersion.String()}
	}
	switch a.Operation {
	case Create:
		return &metav1.CreateOptions{TypeMeta: kind("CreateOptions"), DryRun: dryRun, FieldManager: a.Manager}
	case Update:
		return &metav1.UpdateOptions{TypeMeta: kind("UpdateOptions"), DryRun: dryRun, FieldManager: a.Manager}
	case Delete:
		o := *a.Deletion
		o.TypeMeta = kind("DeleteOptions")
		return &o
	}
	return nil
}

// addObjects adds the encoded object and old object to an AdmissionRequest.
func addObjects(request *admissionv1.AdmissionRequest, a *Attributes, as *registry.Resource) error {
	for to, obj := range map[*runtime.RawExtension]registry.Object{&request.Object: a.Object, &request.OldObject: a.Old} {
		if obj == nil {
			continue
		}
		converted, err := a.convert(obj, a.Resource, as)
		if err != nil {
			return err
		}
		if to.Raw, err = codec.Encode(converted, a.kind(as), codec.JSON); err != nil {
			return err
		}
	}
	return nil
}
