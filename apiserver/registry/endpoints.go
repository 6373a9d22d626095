package registry

//lint:file-ignore SA1019 Endpoints are deprecated, and served all the same.

import (
	"net"
	"strconv"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/xebec-io/xebec/api/defaults"
	"github.com/xebec-io/xebec/api/validation"
)

func endpoints() *Resource {
	return &Resource{
		Version: "v1", Kind: "Endpoints", Name: "endpoints", Singular: "endpoints", ShortNames: []string{"ep"}, Namespaced: true,
		Prefix:         "services/endpoints",
		New:            func() Object { return &corev1.Endpoints{} },
		NewList:        func() runtime.Object { return &corev1.EndpointsList{} },
		CreateOnUpdate: true,
		Deprecated:     "v1 Endpoints is deprecated in v1.33+; use discovery.k8s.io/v1 EndpointSlice",

		Default:  mutator(defaults.Endpoints),
		Validate: typedWithOld(validation.Endpoints),
		Warnings: typedWithOld(func(o, _ *corev1.Endpoints) []string { return validation.EndpointsWarnings(o) }),

		Columns: []metav1.TableColumnDefinition{nameColumn, column("Endpoints", corev1.Endpoints{}.SwaggerDoc()["subsets"]), ageColumn},
		Cells: cells(func(e *corev1.Endpoints, now time.Time) []any {
			addresses := none
			if len(e.Subsets) > 0 {
				addresses = firstThree(endpointAddresses(e), "")
			}
			return []any{e.Name, addresses, age(e.CreationTimestamp.Time, now)}
		}),
	}
}

func endpointAddresses(e *corev1.Endpoints) (list []string) {
	for _, subset := range e.Subsets {
		if len(subset.Ports) == 0 { // A headless service need not have ports.
			for _, a := range subset.Addresses {
				list = append(list, a.IP)
			}
		}
		for _, port := range subset.Ports {
			for _, a := range subset.Addresses {
				list = append(list, net.JoinHostPort(a.IP, strconv.Itoa(int(port.Port))))
			}
		}
	}
	return list
}
