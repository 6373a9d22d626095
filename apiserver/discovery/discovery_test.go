package discovery

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	apidiscoveryv2 "k8s.io/api/apidiscovery/v2"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/apiserver/registry"
)

func newServer(t *testing.T) *httptest.Server {
	t.Helper()
	handler, err := Handler(registry.NewTable(registry.All(registry.Options{})))
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server
}

// client-go requests aggregated discovery and also supports the legacy format. Both must give it
// the same result.
func TestClientFindsResources(t *testing.T) {
	server := newServer(t)
	for name, legacy := range map[string]bool{"aggregated": false, "plain": true} {
		t.Run(name, func(t *testing.T) {
			client, err := discovery.NewDiscoveryClientForConfig(&rest.Config{Host: server.URL})
			if err != nil {
				t.Fatal(err)
			}
			client.UseLegacyDiscovery = legacy
			groups, lists, err := client.ServerGroupsAndResources()
			if err != nil {
				t.Fatal(err)
			}
			var names []string
			for _, g := range groups {
				names = append(names, g.Name)
			}
			if !slices.Equal(names, groupOrder) {
				t.Errorf("groups %q, want %q", names, groupOrder)
			}
			found := map[string]metav1.APIResource{}
			for _, list := range lists {
				for _, r := range list.APIResources {
					found[list.GroupVersion+" "+r.Name] = r
				}
			}
			for _, want := range []struct{ key, kind, short string }{
				{"v1 pods", "Pod", "po"},
				{"v1 pods/log", "Pod", ""},
				{"v1 pods/binding", "Binding", ""},
				{"v1 namespaces/finalize", "Namespace", ""},
				{"apps/v1 deployments", "Deployment", "deploy"},
				{"apps/v1 deployments/scale", "Scale", ""},
				{"events.k8s.io/v1 events", "Event", "ev"},
			} {
				r, ok := found[want.key]
				if !ok || r.Kind != want.kind || want.short != "" && !slices.Contains(r.ShortNames, want.short) {
					t.Errorf("%s: found %v, %+v; want kind %s, short name %q", want.key, ok, r, want.kind, want.short)
				}
			}
		})
	}
}

func TestKnownDocumentIsNotSentAgain(t *testing.T) {
	server := newServer(t)
	get := func(etag string) *http.Response {
		t.Helper()
		request, err := http.NewRequest(http.MethodGet, server.URL+"/apis", nil)
		if err != nil {
			t.Fatal(err)
		}
		request.Header.Set("Accept", jsonType+aggregatedAs)
		request.Header.Set("If-None-Match", etag)
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { response.Body.Close() })
		return response
	}
	first := get("")
	var list apidiscoveryv2.APIGroupDiscoveryList
	if err := json.NewDecoder(first.Body).Decode(&list); err != nil || len(list.Items) == 0 {
		t.Fatalf("first answer: %d groups, %v", len(list.Items), err)
	}
	if second := get(first.Header.Get("ETag")); second.StatusCode != http.StatusNotModified {
		t.Errorf("second answer has status %d, want %d", second.StatusCode, http.StatusNotModified)
	}
}

func TestNegotiate(t *testing.T) {
	const v2 = jsonType + aggregatedAs
	for _, c := range []struct {
		accept, contentType string
		aggregated          bool
	}{
		{"", jsonType, false},
		{"*/*", jsonType, false},
		{v2 + "," + jsonType, jsonType, true},
		{jsonType + ";g=apidiscovery.k8s.io;v=v2beta1;as=APIGroupDiscoveryList," + protobufType, protobufType, false},
		{protobufType + "," + v2, protobufType, false},
		{"nonsense/;;,=", jsonType, false},
	} {
		if got, aggregated := negotiate(c.accept, true); got != c.contentType || aggregated != c.aggregated {
			t.Errorf("Accept %q: got %s, %v; want %s, %v", c.accept, got, aggregated, c.contentType, c.aggregated)
		}
	}
	if _, aggregated := negotiate(v2, false); aggregated {
		t.Error("a path without an aggregated form was negotiated as such")
	}
}

// kubectl resolves an ambiguous name to the first group that has it.
func TestOrderOfGroupsIgnoresTheirAge(t *testing.T) {
	var got []string
	for _, g := range group([]*registry.Resource{{Group: "a.aggregated", Remote: true}, {Group: "z.custom"}, {Group: "batch"}, {Group: "b.custom"}, {Group: "autoscaling"}}) {
		got = append(got, g.name)
	}
	if want := []string{"autoscaling", "batch", "b.custom", "z.custom", "a.aggregated"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
