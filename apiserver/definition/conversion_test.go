package definition_test

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"

	"github.com/xebec-io/xebec/apiserver/apitest"
)

const converted = `
metadata:
  name: widgets.example.com
spec:
  group: example.com
  scope: Namespaced
  names: {plural: widgets, kind: Widget}
  conversion:
    strategy: Webhook
    webhook: {conversionReviewVersions: [v1], clientConfig: {url: URL, caBundle: CA}}
  versions:
  - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {colour: {type: string}}}}}
  - {name: v2, served: true, storage: false, schema: {openAPIV3Schema: {type: object, properties: {color: {type: string}}}}}
`

func TestWebhookConverts(t *testing.T) {
	var broken atomic.Bool
	hook := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var review apiextensionsv1.ConversionReview
		if err := json.NewDecoder(r.Body).Decode(&review); err != nil || broken.Load() {
			http.Error(w, "broken", http.StatusInternalServerError)
			return
		}
		review.Response = &apiextensionsv1.ConversionResponse{UID: review.Request.UID, Result: metav1.Status{Status: metav1.StatusSuccess}}
		spell := strings.NewReplacer(`"color"`, `"colour"`, "example.com/v2", "example.com/v1")
		if review.Request.DesiredAPIVersion == "example.com/v2" {
			spell = strings.NewReplacer(`"colour"`, `"color"`, "example.com/v1", "example.com/v2")
		}
		for _, o := range review.Request.Objects {
			review.Response.ConvertedObjects = append(review.Response.ConvertedObjects, runtime.RawExtension{Raw: []byte(spell.Replace(string(o.Raw)))})
		}
		json.NewEncoder(w).Encode(review)
	}))
	defer hook.Close()
	ca := base64.StdEncoding.EncodeToString(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: hook.Certificate().Raw}))

	s := apitest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	define(t, ctx, s.Rest, strings.NewReplacer("URL", hook.URL, "CA", ca).Replace(converted))
	api := func(version string) dynamic.ResourceInterface {
		return dynamic.NewForConfigOrDie(s.Rest).Resource(schema.GroupVersionResource{Group: "example.com", Version: version, Resource: "widgets"}).Namespace("default")
	}
	w := &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": "example.com/v2", "kind": "Widget", "metadata": map[string]any{"name": "w"}, "color": "red",
	}}
	if made, err := api("v2").Create(ctx, w, metav1.CreateOptions{}); err != nil || made.Object["color"] != "red" {
		t.Fatalf("created %v, error %v", made, err)
	}
	if old, err := api("v1").Get(ctx, "w", metav1.GetOptions{}); err != nil || old.Object["colour"] != "red" {
		t.Errorf("the stored version is %v, error %v", old, err)
	}

	// Objects that could not be converted are converted once the webhook is available again.
	broken.Store(true)
	w = &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": "example.com/v1", "kind": "Widget", "metadata": map[string]any{"name": "x"}, "colour": "green",
	}}
	if _, err := api("v1").Create(ctx, w, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	if got, err := api("v2").Get(ctx, "x", metav1.GetOptions{}); err == nil || !strings.Contains(err.Error(), "conversion webhook for example.com/v1, Kind=Widget failed") {
		t.Errorf("without a webhook: %v, error %v", got, err)
	}
	broken.Store(false)
	for {
		got, err := api("v2").Get(ctx, "x", metav1.GetOptions{})
		if err == nil && got.Object["color"] == "green" {
			break
		}
		if ctx.Err() != nil {
			t.Fatalf("the webhook is back, but: %v, error %v", got, err)
		}
	}
}
