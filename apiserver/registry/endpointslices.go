package registry

import (
	"strconv"
	"time"

	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/xebec-io/xebec/api/defaults"
	"github.com/xebec-io/xebec/api/semantic"
	"github.com/xebec-io/xebec/api/validation"
)

func endpointSlices() *Resource {
	return &Resource{
		Group: "discovery.k8s.io", Version: "v1", Kind: "EndpointSlice", Name: "endpointslices", Singular: "endpointslice", Namespaced: true,
		Prefix:  "endpointslices",
		New:     func() Object { return &discoveryv1.EndpointSlice{} },
		NewList: func() runtime.Object { return &discoveryv1.EndpointSliceList{} },

		Default: mutator(defaults.EndpointSlice),
		PrepareCreate: mutator(func(e *discoveryv1.EndpointSlice) {
			dropTopology(e)
			e.Generation = 1
		}),
		PrepareUpdate: mutatorWithOld(func(e, old *discoveryv1.EndpointSlice) {
			same := e.AddressType == old.AddressType && semantic.Equal(e.Endpoints, old.Endpoints) &&
				semantic.Equal(e.Ports, old.Ports) && semantic.Equal(e.Labels, old.Labels)
			if !same {
				e.Generation = old.Generation + 1
			}
			dropTopology(e)
		}),
		Validate: typedWithOld(validation.EndpointSlice),
		Warnings: typedWithOld(validation.EndpointSliceWarnings),

		Columns: []metav1.TableColumnDefinition{
			nameColumn,
			column("AddressType", discoveryv1.EndpointSlice{}.SwaggerDoc()["addressType"]),
			column("Ports", discoveryv1.EndpointSlice{}.SwaggerDoc()["ports"]),
			column("Endpoints", discoveryv1.EndpointSlice{}.SwaggerDoc()["endpoints"]),
			ageColumn,
		},
		Cells: cells(func(e *discoveryv1.EndpointSlice, now time.Time) []any {
			var ports, addresses []string
			for _, p := range e.Ports {
				port := "*"
				if p.Port != nil {
					port = strconv.Itoa(int(*p.Port))
				} else if p.Name != nil {
					port = *p.Name
				}
				ports = append(ports, port)
			}
			for _, endpoint := range e.Endpoints {
				addresses = append(addresses, endpoint.Addresses...)
			}
			return []any{
				e.Name, string(e.AddressType), firstThree(ports, "<unset>"), firstThree(addresses, "<unset>"), age(e.CreationTimestamp.Time, now),
			}
		}),
	}
}

// dropTopology clears deprecatedTopology, which v1 shows only for objects created through the beta
// API.
func dropTopology(e *discoveryv1.EndpointSlice) {
	for i := range e.Endpoints {
		e.Endpoints[i].DeprecatedTopology = nil
	}
}
