package apiserver_test

import (
	"context"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	admissionv1 "k8s.io/api/admission/v1"
	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/apiserver/apitest"
)

// hook serves a webhook until the test ends, and returns how it is reached.
func hook(t *testing.T, answer func(*admissionv1.AdmissionRequest) *admissionv1.AdmissionResponse) admissionregistrationv1.WebhookClientConfig {
	t.Helper()
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var review admissionv1.AdmissionReview
		if err := json.NewDecoder(r.Body).Decode(&review); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		review.Response = answer(review.Request)
		review.Response.UID = review.Request.UID
		review.Request = nil
		json.NewEncoder(w).Encode(review)
	}))
	t.Cleanup(server.Close)
	return admissionregistrationv1.WebhookClientConfig{URL: &server.URL, CABundle: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})}
}

func configMapRules(operations ...admissionregistrationv1.OperationType) []admissionregistrationv1.RuleWithOperations {
	return []admissionregistrationv1.RuleWithOperations{{
		Operations: operations, Rule: admissionregistrationv1.Rule{APIGroups: []string{""}, APIVersions: []string{"v1"}, Resources: []string{"configmaps"}},
	}}
}

func TestWebhooks(t *testing.T) {
	s := apitest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	none, versions := new(admissionregistrationv1.SideEffectClassNone), []string{"v1"}
	// Two webhooks return warnings concurrently: each responds once the other has been called.
	met := make(chan struct{})
	warn := func(name string, meet func()) admissionregistrationv1.ValidatingWebhook {
		return admissionregistrationv1.ValidatingWebhook{
			Name: name, SideEffects: none, AdmissionReviewVersions: versions, Rules: configMapRules(admissionregistrationv1.Create),
			ClientConfig: hook(t, func(*admissionv1.AdmissionRequest) *admissionv1.AdmissionResponse {
				meet()
				return &admissionv1.AdmissionResponse{Allowed: true, Warnings: []string{name}}
			}),
		}
	}
	mutating := &admissionregistrationv1.MutatingWebhookConfiguration{
		ObjectMeta: metav1.ObjectMeta{Name: "change"},
		Webhooks: []admissionregistrationv1.MutatingWebhook{{
			Name: "change.example.com", SideEffects: none, AdmissionReviewVersions: versions, Rules: configMapRules(admissionregistrationv1.Create),
			ClientConfig: hook(t, func(r *admissionv1.AdmissionRequest) *admissionv1.AdmissionResponse {
				patch := fmt.Sprintf(`[{"op":"add","path":"/data/by","value":%q}]`, r.UserInfo.Username)
				return &admissionv1.AdmissionResponse{Allowed: true, Patch: []byte(patch), PatchType: new(admissionv1.PatchTypeJSONPatch), Warnings: []string{"changed"}}
			}),
			MatchConditions: []admissionregistrationv1.MatchCondition{{Name: "named", Expression: "object.metadata.name != 'plain'"}},
		}},
	}
	validating := &admissionregistrationv1.ValidatingWebhookConfiguration{
		ObjectMeta: metav1.ObjectMeta{Name: "judge"},
		Webhooks: []admissionregistrationv1.ValidatingWebhook{
			warn("one.example.com", func() { met <- struct{}{} }),
			warn("two.example.com", func() { <-met }),
			{
				Name: "judge.example.com", SideEffects: none, AdmissionReviewVersions: versions, Rules: configMapRules(admissionregistrationv1.Create, admissionregistrationv1.Delete),
				ClientConfig: hook(t, func(r *admissionv1.AdmissionRequest) *admissionv1.AdmissionResponse {
					object := string(r.Object.Raw) + string(r.OldObject.Raw)
					return &admissionv1.AdmissionResponse{Allowed: !strings.Contains(object, "evil"), Result: &metav1.Status{Code: 403, Message: "no evil"}}
				}),
			},
			{
				Name: "absent.example.com", SideEffects: none, AdmissionReviewVersions: versions, Rules: configMapRules(admissionregistrationv1.Update),
				ClientConfig: admissionregistrationv1.WebhookClientConfig{Service: &admissionregistrationv1.ServiceReference{Namespace: "default", Name: "absent"}},
			},
		},
	}
	if _, err := s.AdmissionregistrationV1().MutatingWebhookConfigurations().Create(ctx, mutating, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.AdmissionregistrationV1().ValidatingWebhookConfigurations().Create(ctx, validating, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	maps := s.CoreV1().ConfigMaps("default")
	list, err := maps.List(ctx, metav1.ListOptions{}) // from here on the server knows the webhooks
	if err != nil || len(list.Items) != 0 {
		t.Fatalf("there are %v, error %v", list, err)
	}

	create := func(name, a string) (*corev1.ConfigMap, error) {
		return maps.Create(ctx, &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: name}, Data: map[string]string{"a": a}}, metav1.CreateOptions{})
	}
	m, err := create("good", "1")
	if err != nil || m.Data["by"] != "admin" {
		t.Errorf("created %v, error %v; want the user's name in it", m, err)
	}
	if plain, err := create("plain", "1"); err != nil || len(plain.Data) != 1 {
		t.Errorf("created %v, error %v; want it as it was sent", plain, err)
	}
	if _, err := create("bad", "evil"); !apierrors.IsForbidden(err) && (err == nil || err.Error() != `admission webhook "judge.example.com" denied the request: no evil`) {
		t.Errorf("what a webhook denies: %v", err)
	}
	m.Data["a"] = "2"
	_, err = maps.Update(ctx, m, metav1.UpdateOptions{})
	if want := `failed calling webhook "absent.example.com"`; !apierrors.IsInternalError(err) || !strings.Contains(err.Error(), want) {
		t.Errorf("an update that a webhook has to see which is not there: %v, want %s", err, want)
	}
	if err := maps.Delete(ctx, "good", metav1.DeleteOptions{}); err != nil {
		t.Errorf("delete: %v", err)
	}
}

// A write that conflicts with another is admitted again. The warnings of the first attempt no
// longer apply.
func TestOnlyTheLastTryWarns(t *testing.T) {
	s := apitest.Start(t)
	patch := func(key string) rest.Result {
		return s.CoreV1().RESTClient().Patch(types.MergePatchType).Namespace("default").Resource("configmaps").Name("m").
			Body(fmt.Appendf(nil, `{"data":{%q:""}}`, key)).Do(t.Context())
	}
	var calls atomic.Int32
	overtaking := &admissionregistrationv1.ValidatingWebhookConfiguration{
		ObjectMeta: metav1.ObjectMeta{Name: "w"},
		Webhooks: []admissionregistrationv1.ValidatingWebhook{{
			Name: "w.example.com", SideEffects: new(admissionregistrationv1.SideEffectClassNone), AdmissionReviewVersions: []string{"v1"},
			Rules: configMapRules(admissionregistrationv1.Update), TimeoutSeconds: new(int32(30)),
			ClientConfig: hook(t, func(*admissionv1.AdmissionRequest) *admissionv1.AdmissionResponse {
				call := calls.Add(1)
				if call == 1 {
					patch("fast")
				}
				return &admissionv1.AdmissionResponse{Allowed: true, Warnings: []string{fmt.Sprint("call ", call)}}
			}),
		}},
	}
	_, hookErr := s.AdmissionregistrationV1().ValidatingWebhookConfigurations().Create(t.Context(), overtaking, metav1.CreateOptions{})
	_, mapErr := s.CoreV1().ConfigMaps("default").Create(t.Context(), &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "m"}}, metav1.CreateOptions{})
	if err := errors.Join(hookErr, mapErr, s.Ready(t.Context())); err != nil { // from here on the server knows both
		t.Fatal(err)
	}
	if got := patch("slow"); got.Error() != nil || len(got.Warnings()) != 1 || got.Warnings()[0].Text != "call 3" {
		t.Errorf("warnings %v, error %v", got.Warnings(), got.Error())
	}
}
