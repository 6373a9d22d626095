package definition_test

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	autoscalingv1 "k8s.io/api/autoscaling/v1"
	"k8s.io/apiextensions-apiserver/pkg/apihelpers"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/apiextensions-apiserver/pkg/client/clientset/clientset"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/etcd/etcdtest"
)

// patience is the timeout for operations that take milliseconds, allowing for a busy machine.
const patience = 2 * time.Minute

const widgets = `
metadata:
  name: widgets.example.com
spec:
  group: example.com
  scope: Namespaced
  names: {plural: widgets, kind: Widget, shortNames: [wd], categories: [all]}
  versions:
  - name: v1
    served: true
    storage: true
    subresources:
      status: {}
      scale: {specReplicasPath: .spec.count, statusReplicasPath: .status.count, labelSelectorPath: .status.selector}
    selectableFields: [{jsonPath: .spec.colour}]
    additionalPrinterColumns:
    - {name: Colour, type: string, jsonPath: .spec.colour}
    - {name: Count, type: integer, jsonPath: .spec.count}
    schema:
      openAPIV3Schema:
        description: A widget is what factories make.
        type: object
        properties:
          spec:
            type: object
            required: [colour]
            x-kubernetes-validations:
            - {rule: "self.count <= 10 || self.colour == 'red'", message: only red widgets come in masses}
            properties:
              colour: {type: string, enum: [red, green], description: What it looks like.}
              count: {type: integer, default: 1}
              serial:
                type: string
                x-kubernetes-validations: [{rule: self == oldSelf, message: serial numbers stay}]
              parts:
                type: array
                x-kubernetes-list-type: map
                x-kubernetes-list-map-keys: [name]
                items:
                  type: object
                  required: [name]
                  properties: {name: {type: string}, size: {type: integer}}
          status:
            type: object
            properties: {count: {type: integer}, selector: {type: string}}
  - name: v1beta1
    served: true
    storage: false
    deprecated: true
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec: {type: object, properties: {colour: {type: string}}}
`

var widgetsV1 = schema.GroupVersionResource{Group: "example.com", Version: "v1", Resource: "widgets"}

func define(t *testing.T, ctx context.Context, config *rest.Config, text string) *apiextensionsv1.CustomResourceDefinition {
	t.Helper()
	crd := &apiextensionsv1.CustomResourceDefinition{}
	if err := yaml.UnmarshalStrict([]byte(text), crd); err != nil {
		t.Fatal(err)
	}
	definitions := clientset.NewForConfigOrDie(config).ApiextensionsV1().CustomResourceDefinitions()
	w, err := definitions.Watch(ctx, metav1.ListOptions{FieldSelector: "metadata.name=" + crd.Name})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Stop()
	if _, err := definitions.Create(ctx, crd, metav1.CreateOptions{}); err != nil {
		t.Fatalf("define %s: %v", crd.Name, err)
	}
	for e := range w.ResultChan() {
		crd, ok := e.Object.(*apiextensionsv1.CustomResourceDefinition)
		if !ok {
			t.Fatalf("event %v", e)
		}
		if apihelpers.IsCRDConditionTrue(crd, apiextensionsv1.Established) {
			return crd
		}
	}
	t.Fatalf("%s was not established", crd.Name)
	return nil
}

func widget(name string, spec map[string]any) *unstructured.Unstructured {
	return &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": "example.com/v1", "kind": "Widget", "metadata": map[string]any{"name": name}, "spec": spec,
	}}
}

// warnings collects the server's warnings.
type warnings []string

func (w *warnings) HandleWarningHeader(_ int, _ string, text string) { *w = append(*w, text) }

func start(t *testing.T) (context.Context, *rest.Config, dynamic.ResourceInterface, *warnings) {
	s := apitest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	heard := &warnings{}
	config := rest.CopyConfig(s.Rest)
	config.WarningHandler = heard
	define(t, ctx, config, widgets)
	return ctx, config, dynamic.NewForConfigOrDie(config).Resource(widgetsV1).Namespace("default"), heard
}

func field(t *testing.T, obj *unstructured.Unstructured, path ...string) any {
	t.Helper()
	value, _, err := unstructured.NestedFieldNoCopy(obj.Object, path...)
	if err != nil {
		t.Fatal(err)
	}
	return value
}

func TestSchema(t *testing.T) {
	ctx, _, api, heard := start(t)
	w, err := api.Create(ctx, widget("w", map[string]any{"colour": "green", "smell": "none"}), metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if field(t, w, "spec", "count") != int64(1) || field(t, w, "spec", "smell") != nil || w.GetGeneration() != 1 {
		t.Errorf("created %v; want a count by default, no smell, generation 1", w.Object)
	}
	if want := `unknown field "spec.smell"`; !slices.Contains(*heard, want) {
		t.Errorf("warnings %q, want %q", *heard, want)
	}
	for name, tc := range map[string]struct {
		spec map[string]any
		want string
	}{
		"enum":     {map[string]any{"colour": "blue"}, `spec.colour: Unsupported value: "blue": supported values: "red", "green"`},
		"required": {map[string]any{}, "spec.colour: Required value"},
		"type":     {map[string]any{"colour": "red", "count": "many"}, "spec.count: Invalid value: \"string\": spec.count in body must be of type integer"},
		"rule":     {map[string]any{"colour": "green", "count": int64(11)}, "only red widgets come in masses"},
		"keys":     {map[string]any{"colour": "red", "parts": []any{map[string]any{"name": "a"}, map[string]any{"name": "a"}}}, `spec.parts[1]: Duplicate value: {"name":"a"}`},
	} {
		if _, err := api.Create(ctx, widget("bad", tc.spec), metav1.CreateOptions{}); !apierrors.IsInvalid(err) || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: error %v, want %q", name, err, tc.want)
		}
	}
	if _, err := api.Create(ctx, widget("bad", map[string]any{"colour": "red", "smell": "none"}), metav1.CreateOptions{FieldValidation: "Strict"}); !apierrors.IsBadRequest(err) {
		t.Errorf("an unknown field, strictly: %v", err)
	}

	// Transition rules see the old object.
	if w, err = api.Patch(ctx, "w", types.MergePatchType, []byte(`{"spec":{"serial":"1"}}`), metav1.PatchOptions{}); err != nil || w.GetGeneration() != 2 {
		t.Fatalf("patch: generation %d, error %v", w.GetGeneration(), err)
	}
	if _, err := api.Patch(ctx, "w", types.JSONPatchType, []byte(`[{"op":"replace","path":"/spec/serial","value":"2"}]`), metav1.PatchOptions{}); !apierrors.IsInvalid(err) || !strings.Contains(err.Error(), "serial numbers stay") {
		t.Errorf("a change that a rule forbids: %v", err)
	}
	if _, err := api.Patch(ctx, "w", types.StrategicMergePatchType, []byte(`{}`), metav1.PatchOptions{}); !apierrors.IsUnsupportedMediaType(err) {
		t.Errorf("a strategic patch: %v", err)
	}
	w.SetResourceVersion("")
	if _, err := api.Update(ctx, w, metav1.UpdateOptions{}); !apierrors.IsInvalid(err) {
		t.Errorf("an update without a resourceVersion: %v", err)
	}
}

// A custom resource may have the same plural as a built-in one, whose rules do not apply to it.
func TestNamesake(t *testing.T) {
	ctx, config, _, _ := start(t)
	define(t, ctx, config, `
metadata: {name: ingresses.internal.example.com}
spec:
  group: internal.example.com
  scope: Namespaced
  names: {plural: ingresses, kind: Ingress}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]
`)
	api := dynamic.NewForConfigOrDie(config).Resource(schema.GroupVersionResource{Group: "internal.example.com", Version: "v1", Resource: "ingresses"}).Namespace("default")
	obj := &unstructured.Unstructured{Object: map[string]any{"apiVersion": "internal.example.com/v1", "kind": "Ingress", "metadata": map[string]any{"name": "a"}, "spec": "anything"}}
	if _, err := api.Create(ctx, obj, metav1.CreateOptions{}); err != nil {
		t.Error(err)
	}
}

func TestSubresources(t *testing.T) {
	ctx, config, api, _ := start(t)
	w := widget("w", map[string]any{"colour": "red", "count": int64(2)})
	w.Object["status"] = map[string]any{"count": int64(7)}
	w, err := api.Create(ctx, w, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if field(t, w, "status") != nil {
		t.Errorf("a creation set the status: %v", w.Object)
	}
	w.Object["status"] = map[string]any{"count": int64(1), "selector": "a=b"}
	w.Object["spec"] = map[string]any{"colour": "green"}
	if w, err = api.UpdateStatus(ctx, w, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	if field(t, w, "status", "count") != int64(1) || field(t, w, "spec", "colour") != "red" || w.GetGeneration() != 1 {
		t.Errorf("after an update of the status: %v", w.Object)
	}

	client, err := rest.RESTClientFor(func() *rest.Config {
		c := dynamic.ConfigFor(config)
		c.GroupVersion, c.APIPath = &schema.GroupVersion{Group: "example.com", Version: "v1"}, "/apis"
		return c
	}())
	if err != nil {
		t.Fatal(err)
	}
	scaled, err := client.Patch(types.MergePatchType).Namespace("default").Resource("widgets").Name("w").SubResource("scale").Body([]byte(`{"spec":{"replicas":5}}`)).DoRaw(ctx)
	if err != nil {
		t.Fatal(err)
	}
	var scale autoscalingv1.Scale
	if err := json.Unmarshal(scaled, &scale); err != nil || scale.Spec.Replicas != 5 || scale.Status.Replicas != 1 || scale.Status.Selector != "a=b" {
		t.Errorf("the scale is %s, error %v", scaled, err)
	}
	if w, err = api.Get(ctx, "w", metav1.GetOptions{}); err != nil || field(t, w, "spec", "count") != int64(5) || w.GetGeneration() != 2 {
		t.Errorf("after scaling: %v, error %v", w, err)
	}
}

func TestReads(t *testing.T) {
	ctx, config, api, heard := start(t)
	events, err := api.Watch(ctx, metav1.ListOptions{FieldSelector: "spec.colour=green"})
	if err != nil {
		t.Fatal(err)
	}
	defer events.Stop()
	for name, colour := range map[string]string{"a": "red", "b": "green"} {
		if _, err := api.Create(ctx, widget(name, map[string]any{"colour": colour}), metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	if e := <-events.ResultChan(); e.Type != watch.Added || e.Object.(*unstructured.Unstructured).GetName() != "b" {
		t.Errorf("the watch of green widgets sent %v", e)
	}
	list, err := api.List(ctx, metav1.ListOptions{FieldSelector: fields.OneTermEqualSelector("spec.colour", "red").String()})
	if err != nil || len(list.Items) != 1 || list.GetKind() != "WidgetList" || list.Items[0].GetName() != "a" {
		t.Errorf("red widgets: %v, error %v", list, err)
	}

	client := clientset.NewForConfigOrDie(config).RESTClient()
	raw, err := client.Get().AbsPath("/apis/example.com/v1/namespaces/default/widgets").DoRaw(ctx)
	if want := `{"kind":"Widget","apiVersion":"example.com/v1","metadata":`; err != nil || strings.Count(string(raw), want) != 2 {
		t.Errorf("the list is %s, error %v; want two with %s", raw, err, want)
	}
	raw, err = client.Get().AbsPath("/apis/example.com/v1/namespaces/default/widgets").SetHeader("Accept", "application/json;as=Table;g=meta.k8s.io;v=v1").DoRaw(ctx)
	if err != nil {
		t.Fatal(err)
	}
	var table metav1.Table
	if err := json.Unmarshal(raw, &table); err != nil || len(table.Rows) != 2 || fmt.Sprint(table.Rows[0].Cells) != "[a red 1]" {
		t.Errorf("the table is %s, error %v", raw, err)
	}

	// The other version has only the fields of its schema, and returns a deprecation warning.
	old := dynamic.NewForConfigOrDie(config).Resource(schema.GroupVersionResource{Group: "example.com", Version: "v1beta1", Resource: "widgets"}).Namespace("default")
	w, err := old.Get(ctx, "a", metav1.GetOptions{})
	if err != nil || w.GetAPIVersion() != "example.com/v1beta1" || fmt.Sprint(field(t, w, "spec")) != "map[colour:red]" {
		t.Errorf("the old version is %v, error %v", w, err)
	}
	if want := "example.com/v1beta1 Widget is deprecated; use example.com/v1 Widget"; !slices.Contains(*heard, want) {
		t.Errorf("warnings %q, want %q", *heard, want)
	}

	document, err := client.Get().AbsPath("/openapi/v3/apis/example.com/v1").DoRaw(ctx)
	if err != nil || !strings.Contains(string(document), "A widget is what factories make.") || !strings.Contains(string(document), "What it looks like.") {
		t.Errorf("OpenAPI: %.200s, error %v", document, err)
	}
}

func TestApply(t *testing.T) {
	ctx, _, api, _ := start(t)
	parts := func(names ...string) map[string]any {
		list := []any{}
		for _, name := range names {
			list = append(list, map[string]any{"name": name, "size": int64(1)})
		}
		return map[string]any{"colour": "red", "parts": list}
	}
	if _, err := api.Apply(ctx, "w", widget("w", parts("a", "b")), metav1.ApplyOptions{FieldManager: "ann"}); err != nil {
		t.Fatal(err)
	}
	w, err := api.Apply(ctx, "w", widget("w", parts("c")), metav1.ApplyOptions{FieldManager: "bob"})
	if err != nil || len(field(t, w, "spec", "parts").([]any)) != 3 {
		t.Errorf("two managers of one list: %v, error %v", w, err)
	}
	w, err = api.Apply(ctx, "w", widget("w", parts("a")), metav1.ApplyOptions{FieldManager: "ann"})
	if err != nil || len(field(t, w, "spec", "parts").([]any)) != 2 {
		t.Errorf("what ann no longer wants is still there: %v, error %v", w, err)
	}
	if _, err := api.Apply(ctx, "w", widget("w", map[string]any{"colour": "green"}), metav1.ApplyOptions{FieldManager: "ann"}); !apierrors.IsConflict(err) {
		t.Errorf("apply what belongs to bob, too: %v", err)
	}
	again, err := api.Apply(ctx, "w", widget("w", parts("a")), metav1.ApplyOptions{FieldManager: "ann"})
	if err != nil || again.GetResourceVersion() != w.GetResourceVersion() {
		t.Errorf("apply the same again: version %s became %s, error %v", w.GetResourceVersion(), again.GetResourceVersion(), err)
	}
}

// A new schema applies from the next request on, including to existing objects.
func TestChangeOfADefinition(t *testing.T) {
	ctx, config, api, _ := start(t)
	if _, err := api.Create(ctx, widget("w", map[string]any{"colour": "red"}), metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	definitions := clientset.NewForConfigOrDie(config).ApiextensionsV1().CustomResourceDefinitions()
	patch := `[{"op":"add","path":"/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/size","value":{"type":"integer","default":3}}]`
	if _, err := definitions.Patch(ctx, "widgets.example.com", types.JSONPatchType, []byte(patch), metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
	for {
		w, err := api.Get(ctx, "w", metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if field(t, w, "spec", "size") == int64(3) {
			return
		}
	}
}

func TestDeletion(t *testing.T) {
	ctx, config, api, _ := start(t)
	held := widget("held", map[string]any{"colour": "red"})
	held.SetFinalizers([]string{"example.com/hold"})
	for _, w := range []*unstructured.Unstructured{held, widget("free", map[string]any{"colour": "red"})} {
		if _, err := api.Create(ctx, w, metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	definitions := clientset.NewForConfigOrDie(config).ApiextensionsV1().CustomResourceDefinitions()
	w, err := definitions.Watch(ctx, metav1.ListOptions{FieldSelector: "metadata.name=widgets.example.com"})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Stop()
	if err := definitions.Delete(ctx, "widgets.example.com", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	for { // both are asked to go, and one waits for its finalizer
		held, err = api.Get(ctx, "held", metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if held.GetDeletionTimestamp() != nil {
			break
		}
	}
	if _, err := api.Create(ctx, widget("late", map[string]any{"colour": "red"}), metav1.CreateOptions{}); !apierrors.IsForbidden(err) {
		t.Errorf("a creation after the definition was deleted: %v", err)
	}
	if _, err := api.Patch(ctx, "held", types.MergePatchType, []byte(`{"metadata":{"finalizers":null}}`), metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
	for e := range w.ResultChan() {
		if e.Type == watch.Deleted {
			break
		}
	}
	for {
		_, err := api.Get(ctx, "held", metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			break
		}
		if ctx.Err() != nil {
			t.Fatalf("the kind is still served: %v", err)
		}
	}
	define(t, ctx, config, widgets)
	if list, err := api.List(ctx, metav1.ListOptions{}); err != nil || len(list.Items) != 0 {
		t.Errorf("defined anew, there are %v, error %v", list, err)
	}
}

// As soon as one master reports a CRD as established, all masters serve it.
func TestThreeMasters(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var masters []*apitest.Server
	for _, m := range etcdtest.Start(t, 3, nil) {
		masters = append(masters, apitest.Start(t, func(c *apiserver.Config) { c.KV = m }))
	}
	for i, s := range masters {
		begin := time.Now()
		name := fmt.Sprintf("widget%ds", i)
		define(t, ctx, s.Rest, strings.NewReplacer("widgets", name, "Widget", fmt.Sprint("Widget", i), "[wd]", "[]").Replace(widgets))
		t.Logf("established after %v", time.Since(begin))
		for _, other := range masters {
			resource := schema.GroupVersionResource{Group: "example.com", Version: "v1", Resource: name}
			if _, err := dynamic.NewForConfigOrDie(other.Rest).Resource(resource).List(ctx, metav1.ListOptions{}); err != nil {
				t.Errorf("list %s: %v", name, err)
			}
		}
	}
}

// A value that a stricter schema no longer allows is accepted while it is unchanged (ratcheting).
func TestRatcheting(t *testing.T) {
	ctx, config, api, _ := start(t)
	if _, err := api.Create(ctx, widget("w", map[string]any{"colour": "green"}), metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	onlyRed := []byte(`[{"op":"remove","path":"/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/colour/enum/1"}]`)
	definitions := clientset.NewForConfigOrDie(config).ApiextensionsV1().CustomResourceDefinitions()
	_, err := definitions.Patch(ctx, "widgets.example.com", types.JSONPatchType, onlyRed, metav1.PatchOptions{})
	for err == nil { // until the schema counts
		_, err = api.Create(ctx, widget("new", map[string]any{"colour": "green"}), metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
	}
	if !strings.Contains(err.Error(), `Unsupported value: "green"`) {
		t.Fatal(err)
	}
	if _, err := api.Patch(ctx, "w", types.MergePatchType, []byte(`{"spec":{"count":2}}`), metav1.PatchOptions{}); err != nil {
		t.Errorf("a change of another field: %v", err)
	}
}
