//lint:file-ignore SA1019 Endpoints are what is mirrored

package mirror

import (
	"fmt"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
)

func TestPlan(t *testing.T) {
	type addresses = []corev1.EndpointAddress
	web, dns := []corev1.EndpointPort{{Port: 80}}, []corev1.EndpointPort{{Port: 53}}
	from := &corev1.Endpoints{Subsets: []corev1.EndpointSubset{
		{Ports: web, Addresses: addresses{{IP: "10.0.0.1"}, {IP: "fd00:0::1"}}},
		{Ports: web, NotReadyAddresses: addresses{{IP: "10.0.0.2"}}},
		{Ports: dns, Addresses: slices.Repeat(addresses{{IP: "10.0.0.3"}}, perSlice), NotReadyAddresses: addresses{{IP: "10.0.0.4"}}},
	}}
	var got []string
	for _, s := range plan(&corev1.Service{}, from) {
		last := s.Endpoints[len(s.Endpoints)-1]
		got = append(got, fmt.Sprintf("%s %d: %d up to %v %v", s.AddressType, *s.Ports[0].Port, len(s.Endpoints), last.Addresses, *last.Conditions.Ready))
	}
	want := []string{"IPv4 53: 1000 up to [10.0.0.3] true", "IPv4 80: 2 up to [10.0.0.2] false", "IPv6 80: 1 up to [fd00::1] true"}
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}

	skipped := from.DeepCopy()
	skipped.Labels = map[string]string{discoveryv1.LabelSkipMirror: "true"}
	for why, made := range map[string]map[string]*discoveryv1.EndpointSlice{
		"no service":   plan(nil, from),
		"no endpoints": plan(&corev1.Service{}, nil),
		"a selector":   plan(&corev1.Service{Spec: corev1.ServiceSpec{Selector: map[string]string{"a": "b"}}}, from),
		"the label":    plan(&corev1.Service{}, skipped),
	} {
		if len(made) > 0 {
			t.Errorf("%d slices in spite of %s", len(made), why)
		}
	}
}
