package openapi

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"

	openapi_v2 "github.com/google/gnostic-models/openapiv2"
	"google.golang.org/protobuf/proto"
	appsv1 "k8s.io/api/apps/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/strategicpatch"
	"k8s.io/cli-runtime/pkg/resource"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/openapi3"
	"k8s.io/client-go/rest"
	explain "k8s.io/kubectl/pkg/explain/v2"

	"github.com/xebec-io/xebec/apiserver/registry"
)

// documents are made once for all tests.
var everything = Handler(registry.NewTable(registry.All(registry.Options{})))

func newClient(t *testing.T) *discovery.DiscoveryClient {
	t.Helper()
	server := httptest.NewServer(everything)
	t.Cleanup(server.Close)
	client, err := discovery.NewDiscoveryClientForConfig(&rest.Config{Host: server.URL})
	if err != nil {
		t.Fatal(err)
	}
	return client
}

func TestKubectlExplains(t *testing.T) {
	client := newClient(t)
	for _, c := range []struct {
		resource schema.GroupVersionResource
		fields   []string
		want     []string
	}{
		{
			schema.GroupVersionResource{Group: "apps", Version: "v1", Resource: "deployments"}, []string{"spec"},
			[]string{"KIND:       Deployment", "FIELD: spec <DeploymentSpec>", "selector\t<LabelSelector> -required-", "replicas\t<integer>"},
		},
		{
			schema.GroupVersionResource{Version: "v1", Resource: "pods"}, []string{"spec", "containers", "ports"},
			[]string{"FIELD: ports <[]ContainerPort>", "containerPort\t<integer> -required-", "Number of port to expose"},
		},
		{schema.GroupVersionResource{Version: "v1", Resource: "nodes"}, nil, []string{"Node is a worker node in Kubernetes"}},
	} {
		var out bytes.Buffer
		if err := explain.PrintModelDescription(c.fields, &out, client.OpenAPIV3(), c.resource, false, 0, "plaintext"); err != nil {
			t.Errorf("%v %v: %v", c.resource, c.fields, err)
			continue
		}
		for _, want := range c.want {
			if !strings.Contains(out.String(), want) {
				t.Errorf("%v %v lacks %q:\n%s", c.resource, c.fields, want, out.String())
			}
		}
	}
}

// kubectl leaves field validation to a server that has the query parameter for it.
func TestKubectlFindsFieldValidation(t *testing.T) {
	verifier := resource.NewQueryParamVerifierV3(nil, newClient(t).OpenAPIV3(), resource.QueryParamFieldValidation)
	for _, r := range registry.All(registry.Options{}) {
		if r.Prefix == "" { // What is never stored cannot be patched.
			continue
		}
		if err := verifier.HasSupport(r.GroupVersion().WithKind(r.Kind)); err != nil {
			t.Errorf("%s: %v", r.Name, err)
		}
	}
}

// kubectl apply computes its patches by the merge keys in the schema.
func TestMergeKeys(t *testing.T) {
	document, err := openapi3.NewRoot(newClient(t).OpenAPIV3()).GVSpec(schema.GroupVersion{Group: "apps", Version: "v1"})
	if err != nil {
		t.Fatal(err)
	}
	spec := document.Components.Schemas["io.k8s.api.core.v1.PodSpec"]
	if spec == nil {
		t.Fatal("no schema of pod specs")
	}
	meta := strategicpatch.PatchMetaFromOpenAPIV3{Schema: spec, SchemaList: document.Components.Schemas}
	_, patch, err := meta.LookupPatchMetadataForSlice("containers")
	if err != nil {
		t.Fatal(err)
	}
	if patch.GetPatchMergeKey() != "name" {
		t.Errorf("containers merge by %q, want name", patch.GetPatchMergeKey())
	}
	ports := document.Components.Schemas["io.k8s.api.core.v1.Container"].Properties["ports"]
	if keys, _ := ports.Extensions.GetStringSlice("x-kubernetes-list-map-keys"); strings.Join(keys, ",") != "containerPort,protocol" {
		t.Errorf("ports are told apart by %q, want containerPort,protocol", keys)
	}
}

func TestVersion2(t *testing.T) {
	recorder := httptest.NewRecorder()
	request := httptest.NewRequest(http.MethodGet, "/openapi/v2", nil)
	request.Header.Set("Accept", "application/com.github.proto-openapi.spec.v2.v1.0+protobuf")
	everything.ServeHTTP(recorder, request)
	var document openapi_v2.Document
	if err := proto.Unmarshal(recorder.Body.Bytes(), &document); err != nil {
		t.Fatalf("status %d: %v", recorder.Code, err)
	}
	if n := len(document.Definitions.GetAdditionalProperties()); n < 100 {
		t.Errorf("%d definitions, want those of all kinds", n)
	}
}

// Helm validates manifests against the required fields.
func TestRequiredFields(t *testing.T) {
	models := Models(reflect.TypeFor[appsv1.StatefulSet]())
	for model, want := range map[string]string{"core.v1.GRPCAction": "port", "apps.v1.StatefulSetSpec": "selector template", "apps.v1.StatefulSet": "spec"} {
		if got := strings.Join(models["io.k8s.api."+model].Required, " "); got != want {
			t.Errorf("%s requires %q, want %q", model, got, want)
		}
	}
}
