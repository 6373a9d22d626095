package apiserver_test

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/apiserver/codec"
	"github.com/xebec-io/xebec/apiserver/registry"
)

// The fuzzers send their input through the whole server as dry runs. The response must be JSON, and
// no handler may panic.

func answers(t *testing.T, s *apitest.Server, path, media, body string) {
	w := ask(s, path, media, body)
	if !json.Valid(w.Body.Bytes()) || w.Code >= 500 && strings.Contains(w.Body.String(), "caused apiserver to panic") {
		t.Errorf("%s: the answer is %d %.500s", path, w.Code, w.Body)
	}
}

// FuzzObjects creates objects of every kind, beginning with those of the differential test.
func FuzzObjects(f *testing.F) {
	var paths []string
	for _, r := range registry.All(registry.Options{}) {
		manifests, err := os.ReadFile("../test/upstream/differential/testdata/objects/" + r.Kind + ".yaml")
		if err != nil {
			continue // it is never stored
		}
		for manifest := range strings.SplitSeq(strings.ReplaceAll(string(manifests), "$NAMESPACE", "default"), "\n---\n") {
			f.Add(uint8(len(paths)), false, manifest)
			if obj := r.New(); yaml.Unmarshal([]byte(manifest), obj) == nil {
				message, _ := codec.Encode(obj, r.GroupVersion().WithKind(r.Kind), codec.Protobuf)
				f.Add(uint8(len(paths)), true, string(message))
			}
		}
		path := "/apis/" + r.GroupVersion().String()
		if r.Group == "" {
			path = "/api/v1"
		}
		if r.Namespaced {
			path += "/namespaces/default"
		}
		paths = append(paths, path+"/"+r.Name+"?dryRun=All")
	}
	if len(paths) == 0 {
		f.Fatal("there are no objects to begin with")
	}
	s := apitest.Start(f)
	f.Fuzz(func(t *testing.T, kind uint8, binary bool, body string) {
		media := asYAML
		if binary {
			media = asProtobuf
		}
		answers(t, s, paths[int(kind)%len(paths)], media, body)
	})
}

func FuzzPatches(f *testing.F) {
	f.Add(`[{"op":"copy","from":"/spec/containers/0","path":"/spec/containers/-"},{"op":"test","path":"/kind","value":null}]`)
	f.Add(`[{"op":"replace","path":"","value":null},{"op":"add","path":"/a","value":1}]`)
	f.Add(`[{"op":"test","path":""}]`)
	f.Add(`{"apiVersion":"v1","kind":"Pod","metadata":{"name":"p","labels":{"a":null}},"status":{"phase":"Running"}}`)
	f.Add(`{"spec":{"$setElementOrder/containers":[{"name":"c"}],"containers":[{"name":"c","$patch":"delete"}],"$retainKeys":["containers"]}}`)
	f.Add(`{"spec":{"containers":[{"name":{}},{"name":{}}],"$retainKeys":[{}]}}`)
	f.Add(`null`)
	s := apitest.Start(f)
	if _, err := s.CoreV1().Pods("default").Create(f.Context(), newPod("p"), metav1.CreateOptions{}); err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, patch string) {
		for _, media := range []string{jsonPatch, mergePatch, strategicPatch, applyPatch} {
			answers(t, s, inDefault+"pods/p?dryRun=All&fieldManager=fuzz", media, patch)
		}
	})
}

// FuzzLists fuzzes selectors and continue tokens, none of which may expose another namespace.
func FuzzLists(f *testing.F) {
	f.Add("a in (b,c),!d,e>1", `metadata.name!=a\,b`, "")
	f.Add("", "metadata.namespace=kube-system", "")
	f.Add("", "", `{"v":"meta.k8s.io/v1","rv":-1,"start":"../kube-system/"}`)
	s := apitest.Start(f)
	if w := ask(s, "/api/v1/namespaces/kube-system/serviceaccounts", asYAML, "metadata: {name: hidden}"); w.Code != http.StatusCreated {
		f.Fatal(w.Body)
	}
	f.Fuzz(func(t *testing.T, labels, fields, token string) {
		query := url.Values{"labelSelector": {labels}, "fieldSelector": {fields}, "continue": {base64.RawURLEncoding.EncodeToString([]byte(token))}}
		w := ask(s, inDefault+"serviceaccounts?limit=5&"+query.Encode(), "", "")
		if w.Code == http.StatusInternalServerError || w.Code == http.StatusOK && strings.Contains(w.Body.String(), "hidden") {
			t.Errorf("the answer is %d %.500s", w.Code, w.Body)
		}
	})
}

func FuzzSchemas(f *testing.F) {
	f.Add(`{type: object, properties: {a: {type: array, items: {type: string, pattern: "^a", default: a}, x-kubernetes-list-type: set}}}`)
	f.Add(`{type: object, properties: {a: {type: integer}}, oneOf: [{required: [a]}], x-kubernetes-validations: [{rule: "self.a > 0"}]}`)
	s := apitest.Start(f)
	f.Fuzz(func(t *testing.T, schema string) {
		answers(t, s, "/apis/apiextensions.k8s.io/v1/customresourcedefinitions?dryRun=All", asYAML, `
metadata: {name: things.example.com}
spec: {group: example.com, scope: Cluster, names: {plural: things, kind: Thing},
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: `+schema+`}}]}`)
	})
}

func FuzzExpressions(f *testing.F) {
	f.Add(`object.spec.containers.all(c, c.image.matches("^a") && has(c.env)) || authorizer.path("/").check("get").allowed()`)
	f.Add(`device.capacity["example.com"].memory.compareTo(quantity("1Gi")) > 0`)
	s := apitest.Start(f)
	f.Fuzz(func(t *testing.T, expression string) {
		answers(t, s, "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies?dryRun=All", asYAML,
			fmt.Sprintf("{metadata: {name: a}, spec: {validations: [{expression: %q}]}}", expression))
		answers(t, s, "/apis/resource.k8s.io/v1/deviceclasses?dryRun=All", asYAML,
			fmt.Sprintf("{metadata: {name: a}, spec: {selectors: [{cel: {expression: %q}}]}}", expression))
	})
}
