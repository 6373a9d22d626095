package registry

import (
	"strings"
	"time"

	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/xebec-io/xebec/api/validation"
)

func serviceCIDRs() *Resource {
	return &Resource{
		Group: "networking.k8s.io", Version: "v1", Kind: "ServiceCIDR", Name: "servicecidrs", Singular: "servicecidr",
		Prefix:  "servicecidrs",
		New:     func() Object { return &networkingv1.ServiceCIDR{} },
		NewList: func() runtime.Object { return &networkingv1.ServiceCIDRList{} },

		PrepareCreate: mutator(func(c *networkingv1.ServiceCIDR) { c.Status = networkingv1.ServiceCIDRStatus{} }),
		PrepareUpdate: mutatorWithOld(func(c, old *networkingv1.ServiceCIDR) { c.Status = old.Status }),
		Validate:      typedWithOld(validation.ServiceCIDR),
		Status: mutatorWithOld(func(c, old *networkingv1.ServiceCIDR) {
			metav1.ResetObjectMetaForStatus(c, old)
			c.Spec = old.Spec
		}),

		Columns: []metav1.TableColumnDefinition{nameColumn, column("CIDRs", networkingv1.ServiceCIDRSpec{}.SwaggerDoc()["cidrs"]), ageColumn},
		Cells: cells(func(c *networkingv1.ServiceCIDR, now time.Time) []any {
			return []any{c.Name, strings.Join(c.Spec.CIDRs, ","), age(c.CreationTimestamp.Time, now)}
		}),
	}
}
