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

// hook is a webhook of either kind, ready to be asked. A validating one has the same fields but reinvocationPolicy.
type hook struct {
	admissionregistrationv1.MutatingWebhook
	configuration string
	concern       concern
	conditions    []*expression.Program
}

// hooks returns the webhooks of a kind, in the order in which they are asked.
func hooks(cluster Cluster, resource string) (all []*hook, err error) {
	configurations, err := cluster.Made(schema.GroupResource{Group: admissionregistrationv1.GroupName, Resource: resource}, readHooks)
	for _, c := range configurations {
		all = append(all, c.([]*hook)...)
	}
	return all, err
}

// conditionExpressions reads the match conditions of webhooks. They have no variables of their own.
var conditionExpressions = expression.New()

func readHooks(configuration registry.Object) any {
	var all []*hook
	add := func(w admissionregistrationv1.MutatingWebhook) {
		h := &hook{MutatingWebhook: w, configuration: configuration.GetName(), concern: newConcern(w.MatchPolicy, w.ObjectSelector, w.NamespaceSelector)}
		for _, rule := range w.Rules {
			h.concern.rules = append(h.concern.rules, admissionregistrationv1.NamedRuleWithOperations{RuleWithOperations: rule})
		}
		for _, c := range w.MatchConditions {
			p, _ := conditionExpressions.Compile(c.Expression, expression.Sees{Authorizer: true}) // it says so itself if it cannot be read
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

// exempt changes concern nobody else: those of the kinds that decide about webhooks, or a broken one could not be removed, and the server's own deletions, or
// the objects of a definition that is gone would stay as long as the webhook that went with it.
func exempt(a *Attributes) bool {
	return a.Admitted || a.Resource.Group == admissionregistrationv1.GroupName || a.Operation == Delete && a.User == nil
}

// mutateByWebhooks lets every webhook that concerns a change rewrite the object, one after the other.
func mutateByWebhooks(ctx context.Context, a *Attributes, cluster Cluster) error {
	if exempt(a) {
		return nil
	}
	all, err := hooks(cluster, "mutatingwebhookconfigurations")
	if err != nil {
		return err
	}
	for _, h := range all {
		key := turn{kind: "webhook", name: h.configuration, part: h.Name}
		if !a.rounds.includes(key) {
			continue
		}
		asked, err := h.mutate(ctx, a, cluster)
		if err != nil {
			return err
		}
		if asked && h.ReinvocationPolicy != nil && *h.ReinvocationPolicy == admissionregistrationv1.IfNeededReinvocationPolicy {
			a.rounds.wantsMore(key)
		}
	}
	return nil
}

func (h *hook) mutate(ctx context.Context, a *Attributes, cluster Cluster) (asked bool, err error) {
	as, answer, err := h.ask(ctx, a, cluster)
	if err != nil || answer == nil {
		return false, err
	}
	if !answer.Allowed {
		return true, h.denial(answer.Result)
	}
	if len(answer.Patch) == 0 || a.Object == nil {
		return true, nil
	}
	obj, err := a.convert(a.Object, a.Resource, as)
	if err == nil {
		obj, err = a.patched(obj, as, answer.Patch)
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

// askWebhooks asks every validating webhook that concerns a change, all at the same time. One that denies it is enough.
func askWebhooks(ctx context.Context, a *Attributes, cluster Cluster) error {
	if exempt(a) {
		return nil
	}
	all, err := hooks(cluster, "validatingwebhookconfigurations")
	if err != nil || len(all) == 0 {
		return err
	}
	errs := make(chan error, len(all))
	for i := range all {
		go func() {
			_, answer, err := all[i].ask(ctx, a, cluster)
			if err == nil && answer != nil && !answer.Allowed {
				err = all[i].denial(answer.Result)
			}
			errs <- err
		}()
	}
	for range all { // nobody is left behind: each has its timeout
		if e := <-errs; e != nil && err == nil {
			err = e
		}
	}
	return err
}

// ask returns the webhook's answer, and the row by which it sees the object. Nil: it is not concerned, or could not be reached and does not mind.
func (h *hook) ask(ctx context.Context, a *Attributes, cluster Cluster) (*registry.Resource, *admissionv1.AdmissionResponse, error) {
	as := h.concern.row(a, cluster)
	if as == nil {
		return nil, nil, nil
	}
	selected, err := h.concern.selects(ctx, a, cluster)
	if err != nil || !selected {
		return nil, nil, err
	}
	request := describe(a, as)
	if concerned, err := h.conditionsHold(ctx, a, as, request, cluster); err != nil || !concerned {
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
	question := &admissionv1.AdmissionReview{TypeMeta: metav1.TypeMeta{APIVersion: admissionv1.SchemeGroupVersion.String(), Kind: "AdmissionReview"}, Request: request}
	answer := &admissionv1.AdmissionReview{}
	if err = cluster.Ask(limited, server(&h.ClientConfig), question, answer); err == nil {
		err = sound(request, answer)
	}
	if err != nil {
		return nil, nil, h.failed(a, err)
	}
	for _, text := range answer.Response.Warnings {
		a.warn(text)
	}
	for key, value := range answer.Response.AuditAnnotations {
		a.annotate(h.Name+"/"+key, value)
	}
	return as, answer.Response, nil
}

// sound checks that an answer is one.
func sound(request *admissionv1.AdmissionRequest, answer *admissionv1.AdmissionReview) error {
	switch r := answer.Response; {
	case answer.Kind != "AdmissionReview" || answer.APIVersion != admissionv1.SchemeGroupVersion.String():
		return fmt.Errorf("expected webhook response of %s, Kind=AdmissionReview, got %s, Kind=%s", admissionv1.SchemeGroupVersion, answer.APIVersion, answer.Kind)
	case r == nil:
		return errors.New("webhook response was absent")
	case r.UID != request.UID:
		return fmt.Errorf("expected response.uid=%q, got %q", request.UID, r.UID)
	case len(r.Patch) > 0 && (r.PatchType == nil || *r.PatchType != admissionv1.PatchTypeJSONPatch):
		return errors.New("webhook returned response.patch but not response.patchType=JSONPatch")
	}
	return nil
}

// failed is what becomes of a change when a webhook cannot answer: that is for the webhook to say.
func (h *hook) failed(a *Attributes, err error) error {
	err = fmt.Errorf("failed calling webhook %q: %w", h.Name, err)
	if h.FailurePolicy != nil && *h.FailurePolicy == admissionregistrationv1.Ignore {
		a.warn(err.Error())
		return nil
	}
	return apierrors.NewInternalError(err)
}

// denial is the answer to a client whose change a webhook does not allow.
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

// conditionsHold reports whether the match conditions want the change to be asked about.
func (h *hook) conditionsHold(ctx context.Context, a *Attributes, as *registry.Resource, request *admissionv1.AdmissionRequest, cluster Cluster) (bool, error) {
	if len(h.conditions) == 0 {
		return true, nil
	}
	about, err := a.change(as, request, cluster)
	if err != nil {
		return false, err
	}
	holds, err := conditionExpressions.Evaluate(ctx, about, celconfig.RuntimeCELCostBudgetMatchConditions).All(h.conditions)
	if err != nil && (h.FailurePolicy == nil || *h.FailurePolicy != admissionregistrationv1.Ignore) {
		return false, forbidden(a, "%w", err)
	}
	return holds, nil
}

// itself is the user of what the server does by itself.
var itself = &authn.User{Name: "system:apiserver", Groups: []string{authn.Masters, authn.Authenticated}}

// describe is the question about a change, without the objects.
func describe(a *Attributes, as *registry.Resource) *admissionv1.AdmissionRequest {
	kind := func(r *registry.Resource) metav1.GroupVersionKind {
		return metav1.GroupVersionKind(a.kind(r))
	}
	resource := func(r *registry.Resource) metav1.GroupVersionResource {
		return metav1.GroupVersionResource{Group: r.Group, Version: r.Version, Resource: r.Name}
	}
	original, requested := kind(a.Resource), resource(a.Resource)
	user := a.User
	if user == nil {
		user = itself
	}
	request := &admissionv1.AdmissionRequest{
		UID: uuid.NewUUID(), Kind: kind(as), Resource: resource(as), SubResource: a.Subresource,
		RequestKind: &original, RequestResource: &requested, RequestSubResource: a.Subresource,
		Name: a.Name, Namespace: a.Namespace, Operation: admissionv1.Operation(operationNames[a.Operation]), DryRun: &a.DryRun,
		UserInfo: user.Info(),
	}
	if isNamespace(a.Resource) { // a namespace is said to be in itself
		request.Namespace = a.Name
	}
	request.Options.Object = a.options()
	return request
}

// options are those of the operation. A connection has none but its Object.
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

// addObjects adds to a question what it is about, as webhooks get it.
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
