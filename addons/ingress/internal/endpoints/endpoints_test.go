package endpoints

import (
	"strings"
	"testing"

	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/addons/ingress/internal/table"
)

func TestBestEndpointsAreUsed(t *testing.T) {
	x := New()
	for _, step := range []struct{ slice, spec, want string }{
		{"a", "endpoints: [{addresses: [192.0.2.1], conditions: {ready: false}}]", ""},
		{"a", "endpoints: [{addresses: [192.0.2.1], conditions: {ready: false, serving: true}}]", "192.0.2.1:8080"},
		{"b", "endpoints: [{addresses: ['2001:db8::1']}]", "[2001:db8::1]:8080"},
		{"c", "endpoints: [{addresses: [192.0.2.3]}, {addresses: [192.0.2.2]}]", "192.0.2.2:8080 192.0.2.3:8080"},
		{"a", "endpoints: [{addresses: [192.0.2.2]}]", "192.0.2.2:8080 192.0.2.3:8080"},
		{"c", "addressType: FQDN, endpoints: [{addresses: [127.0.0.1]}]", "192.0.2.2:8080"},
		{"a", "", "[2001:db8::1]:8080"},
		{"b", "", ""},
	} {
		var slice *discoveryv1.EndpointSlice
		if step.spec != "" {
			text := "{metadata: {name: " + step.slice + ", labels: {kubernetes.io/service-name: web}}, ports: [{name: http, port: 8080}], " + step.spec + "}"
			if err := yaml.UnmarshalStrict([]byte(text), &slice); err != nil {
				t.Fatal(err)
			}
		}
		x.Update(types.NamespacedName{Name: step.slice}, slice)
		got := ""
		if set := x.Lookup(table.Service{Name: "web", Port: "http"}); set != nil {
			got = strings.Join(set.Addresses, " ")
		}
		if got != step.want {
			t.Errorf("after %v: got %q", step, got)
		}
	}
}
