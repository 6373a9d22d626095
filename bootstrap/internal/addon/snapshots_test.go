package addon

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"reflect"
	"strings"
	"testing"
	"time"

	snapshotv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/yaml"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/wait"
)

func snapshotCRDs(t *testing.T) map[string]*apiextensionsv1.CustomResourceDefinition {
	raw, err := manifests.ReadFile("snapshots.yaml")
	if err != nil {
		t.Fatal(err)
	}
	byKind := map[string]*apiextensionsv1.CustomResourceDefinition{}
	for decoder := yaml.NewYAMLToJSONDecoder(bytes.NewReader(raw)); ; {
		crd := &apiextensionsv1.CustomResourceDefinition{}
		if err := decoder.Decode(crd); errors.Is(err, io.EOF) {
			return byKind
		} else if err != nil {
			t.Fatal(err)
		}
		if crd.Kind == "CustomResourceDefinition" {
			byKind[crd.Spec.Names.Kind] = crd
		}
	}
}

// The API server would silently drop a field that a schema lacks.
func TestSnapshotSchemasMatchTheGoTypes(t *testing.T) {
	crds := snapshotCRDs(t)
	for _, object := range []any{snapshotv1.VolumeSnapshot{}, snapshotv1.VolumeSnapshotContent{}, snapshotv1.VolumeSnapshotClass{}} {
		goType := reflect.TypeOf(object)
		compareSchema(t, goType.Name(), goType, *crds[goType.Name()].Spec.Versions[0].Schema.OpenAPIV3Schema)
	}
}

func compareSchema(t *testing.T, path string, goType reflect.Type, schema apiextensionsv1.JSONSchemaProps) {
	want := map[reflect.Kind]string{reflect.String: "string", reflect.Bool: "boolean", reflect.Int64: "integer", reflect.Map: "object", reflect.Struct: "object"}[goType.Kind()]
	switch {
	case goType.Kind() == reflect.Pointer:
		compareSchema(t, path, goType.Elem(), schema)
		return
	case goType == reflect.TypeFor[resource.Quantity]():
		if want = ""; !schema.XIntOrString {
			t.Errorf("%s is not an integer or string", path)
		}
	case goType == reflect.TypeFor[metav1.Time]():
		want = "string"
	case goType == reflect.TypeFor[metav1.ObjectMeta]():
	case goType.Kind() == reflect.Map:
		compareSchema(t, path+".*", goType.Elem(), *schema.AdditionalProperties.Schema)
	case goType.Kind() == reflect.Struct:
		fields := jsonFields(goType)
		for name, field := range fields {
			compareSchema(t, path+"."+name, field, schema.Properties[name])
		}
		if len(fields) != len(schema.Properties) {
			t.Errorf("%s has %d properties for %d fields", path, len(schema.Properties), len(fields))
		}
	}
	if schema.Type != want {
		t.Errorf("%s has the type %q, want %q", path, schema.Type, want)
	}
}

func jsonFields(goType reflect.Type) map[string]reflect.Type {
	fields := map[string]reflect.Type{}
	for field := range goType.Fields() {
		if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); name != "" {
			fields[name] = field.Type
			continue
		}
		for name, inlined := range jsonFields(field.Type) {
			fields[name] = inlined
		}
	}
	return fields
}

func TestSnapshotValidation(t *testing.T) {
	k := apitest.Start(t)
	send := func(method, path, body string) error {
		media := map[string]string{"POST": "application/yaml", "PATCH": "application/merge-patch+json"}[method]
		return k.Discovery().RESTClient().Verb(method).AbsPath(path).SetHeader("Content-Type", media).Body([]byte(body)).Do(t.Context()).Error()
	}
	const group = "/apis/snapshot.storage.k8s.io/v1/"
	for _, crd := range snapshotCRDs(t) {
		body, err := json.Marshal(crd)
		if err := errors.Join(err, send("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", string(body))); err != nil {
			t.Fatal(err)
		}
		err = wait.Until(t.Context(), 2*time.Minute, func(ctx context.Context) error {
			return k.Discovery().RESTClient().Get().AbsPath(group, crd.Spec.Names.Plural).Do(ctx).Error()
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	const (
		snapshots = group + "namespaces/default/volumesnapshots"
		contents  = group + "volumesnapshotcontents"
		head      = "apiVersion: snapshot.storage.k8s.io/v1\nmetadata: {name: a}\n"
		snapshot  = head + "kind: VolumeSnapshot\nspec: "
		content   = head + "kind: VolumeSnapshotContent\nspec: {driver: d, deletionPolicy: Retain, "
	)
	for _, c := range []struct{ method, path, body, want string }{
		{"POST", snapshots, snapshot + "{source: {}}", "exactly one"},
		{"POST", snapshots, snapshot + "{source: {persistentVolumeClaimName: c, volumeSnapshotContentName: c}}", "exactly one"},
		{"POST", snapshots, snapshot + "{source: {persistentVolumeClaimName: c}, volumeSnapshotClassName: ''}", "name a class"},
		{"POST", snapshots, snapshot + "{source: {persistentVolumeClaimName: c}}", ""},
		{"PATCH", snapshots + "/a", `{"spec":{"source":{"persistentVolumeClaimName":"other"}}}`, "immutable"},
		{"PATCH", snapshots + "/a", `{"spec":{"source":{"persistentVolumeClaimName":null,"volumeSnapshotContentName":"c"}}}`, "immutable"},
		{"PATCH", snapshots + "/a/status", `{"status":{"restoreSize":"large"}}`, "restoreSize"},
		{"PATCH", snapshots + "/a/status", `{"status":{"restoreSize":"1Gi"}}`, ""},
		{"POST", contents, content + "source: {}, volumeSnapshotRef: {name: a, namespace: b}}", "exactly one"},
		{"POST", contents, content + "source: {snapshotHandle: h}, volumeSnapshotRef: {name: a}}", "both name and namespace"},
		{"POST", contents, content + "source: {snapshotHandle: h}, volumeSnapshotRef: {name: a, namespace: b}, sourceVolumeMode: Block}", ""},
		{"PATCH", contents + "/a", `{"spec":{"source":{"snapshotHandle":"other"}}}`, "immutable"},
		{"PATCH", contents + "/a", `{"spec":{"sourceVolumeMode":"Filesystem"}}`, "immutable"},
		{"PATCH", contents + "/a", `{"spec":{"sourceVolumeMode":null}}`, "cannot be removed"},
		{"PATCH", contents + "/a", `{"spec":{"deletionPolicy":"Recycle"}}`, "Unsupported value"},
		{"PATCH", contents + "/a", `{"spec":{"deletionPolicy":"Delete"}}`, ""},
	} {
		if err := send(c.method, c.path, c.body); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s %s\n%s\ngot %v, want %q", c.method, c.path, c.body, err, c.want)
		}
	}
}
