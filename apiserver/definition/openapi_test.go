package definition_test

import (
	"context"
	"maps"
	"slices"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/openapi3"
	"k8s.io/kube-openapi/pkg/spec3"
)

// kubectl apply chooses its patch type from the OpenAPI document, so the document must offer only
// what the server accepts for a custom resource.
func TestOpenAPIOffersOnlySupportedPatchTypes(t *testing.T) {
	ctx, config, _, _ := start(t)
	root := openapi3.NewRoot(discovery.NewDiscoveryClientForConfigOrDie(config).OpenAPIV3())
	var document *spec3.OpenAPI
	var last error
	err := wait.PollUntilContextCancel(ctx, 10*time.Millisecond, true, func(context.Context) (bool, error) {
		document, last = root.GVSpec(schema.GroupVersion{Group: "example.com", Version: "v1"})
		return last == nil, nil
	})
	if err != nil {
		t.Fatal(last)
	}
	want := []string{"application/apply-patch+yaml", "application/json-patch+json", "application/merge-patch+json"}
	for _, subresource := range []string{"", "/status", "/scale"} {
		path := "/apis/example.com/v1/namespaces/{namespace}/widgets/{name}" + subresource
		got := slices.Sorted(maps.Keys(document.Paths.Paths[path].Patch.RequestBody.Content))
		if !slices.Equal(got, want) {
			t.Errorf("%s offers %v, want %v", path, got, want)
		}
	}
}
