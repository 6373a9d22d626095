package registry

import (
	"strings"
	"time"

	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/xebec-io/xebec/api/validation"
)

func ipAddresses() *Resource {
	return &Resource{
		Group: "networking.k8s.io", Version: "v1", Kind: "IPAddress", Name: "ipaddresses", Singular: "ipaddress", ShortNames: []string{"ip"},
		Prefix:    "ipaddresses",
		New:       func() Object { return &networkingv1.IPAddress{} },
		NewList:   func() runtime.Object { return &networkingv1.IPAddressList{} },
		ValidName: validation.IPAddressName,

		Validate: typedWithOld(validation.IPAddress),

		Columns: []metav1.TableColumnDefinition{nameColumn, column("ParentRef", networkingv1.IPAddressSpec{}.SwaggerDoc()["parentRef"])},
		Cells: cells(func(a *networkingv1.IPAddress, _ time.Time) []any {
			parent := none
			if p := a.Spec.ParentRef; p != nil {
				parent = strings.ToLower(p.Resource)
				if p.Group != "" {
					parent += "." + p.Group
				}
				parent += "/"
				if p.Namespace != "" {
					parent += p.Namespace + "/"
				}
				parent += p.Name
			}
			return []any{a.Name, parent}
		}),
	}
}
