package registry

import (
	"time"

	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/xebec-io/xebec/api/defaults"
	"github.com/xebec-io/xebec/api/validation"
)

func networkPolicies() *Resource {
	return &Resource{
		Group: "networking.k8s.io", Version: "v1", Kind: "NetworkPolicy", Name: "networkpolicies", Singular: "networkpolicy", ShortNames: []string{"netpol"}, Namespaced: true,
		Prefix:  "networkpolicies",
		New:     func() Object { return &networkingv1.NetworkPolicy{} },
		NewList: func() runtime.Object { return &networkingv1.NetworkPolicyList{} },

		Default:       mutator(defaults.NetworkPolicy),
		PrepareCreate: mutator(func(p *networkingv1.NetworkPolicy) { p.Generation = 1 }),
		PrepareUpdate: mutatorWithOld(func(p, old *networkingv1.NetworkPolicy) {
			bumpGeneration(p, old, p.Spec, old.Spec)
		}),
		Validate: typedWithOld(validation.NetworkPolicy),
		Warnings: typedWithOld(func(o, _ *networkingv1.NetworkPolicy) []string { return validation.NetworkPolicyWarnings(o) }),

		Columns: []metav1.TableColumnDefinition{nameColumn, column("Pod-Selector", networkingv1.NetworkPolicySpec{}.SwaggerDoc()["podSelector"]), ageColumn},
		Cells: cells(func(p *networkingv1.NetworkPolicy, now time.Time) []any {
			return []any{p.Name, metav1.FormatLabelSelector(&p.Spec.PodSelector), age(p.CreationTimestamp.Time, now)}
		}),
	}
}
