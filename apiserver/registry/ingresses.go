package registry

import (
	"strings"
	"time"

	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/api/defaults"
	"github.com/xebec-io/xebec/api/validation"
)

func ingresses() *Resource {
	return &Resource{
		Group: "networking.k8s.io", Version: "v1", Kind: "Ingress", Name: "ingresses", Singular: "ingress", ShortNames: []string{"ing"}, Namespaced: true,
		Prefix:  "ingress",
		New:     func() Object { return &networkingv1.Ingress{} },
		NewList: func() runtime.Object { return &networkingv1.IngressList{} },

		PrepareCreate: mutator(func(i *networkingv1.Ingress) {
			i.Status = networkingv1.IngressStatus{}
			i.Generation = 1
		}),
		PrepareUpdate: mutatorWithOld(func(i, old *networkingv1.Ingress) {
			i.Status = old.Status
			bumpGeneration(i, old, i.Spec, old.Spec)
		}),
		Validate: typedWithOld(validation.Ingress),
		Warnings: typedWithOld(func(i, old *networkingv1.Ingress) []string {
			if _, ok := i.Annotations["kubernetes.io/ingress.class"]; ok && old == nil {
				return []string{`annotation "kubernetes.io/ingress.class" is deprecated, please use 'spec.ingressClassName' instead`}
			}
			return nil
		}),
		Status:         mutatorWithOld(func(i, old *networkingv1.Ingress) { i.Spec = old.Spec }),
		ValidateStatus: typedWithOld(validation.IngressStatus),

		Columns: []metav1.TableColumnDefinition{
			nameColumn,
			column("Class", "The name of the IngressClass resource that should be used for additional configuration"),
			column("Hosts", "Hosts that incoming requests are matched against before the ingress rule"),
			column("Address", "Address is a list containing ingress points for the load-balancer"),
			column("Ports", "Ports of TLS configurations that open"),
			ageColumn,
		},
		Cells: cells(func(i *networkingv1.Ingress, now time.Time) []any {
			var hosts, addresses []string
			for _, rule := range i.Spec.Rules {
				if rule.Host != "" {
					hosts = append(hosts, rule.Host)
				}
			}
			for _, b := range i.Status.LoadBalancer.Ingress {
				addresses = append(addresses, or(b.IP, b.Hostname))
			}
			ports := "80"
			if len(i.Spec.TLS) > 0 {
				ports = "80, 443"
			}
			return []any{i.Name, ptr.Deref(i.Spec.IngressClassName, none), firstThree(hosts, "*"), strings.Join(addresses, ","), ports, age(i.CreationTimestamp.Time, now)}
		}),
	}
}

func ingressClasses() *Resource {
	return &Resource{
		Group: "networking.k8s.io", Version: "v1", Kind: "IngressClass", Name: "ingressclasses", Singular: "ingressclass",
		Prefix:  "ingressclasses",
		New:     func() Object { return &networkingv1.IngressClass{} },
		NewList: func() runtime.Object { return &networkingv1.IngressClassList{} },

		Default:       mutator(defaults.IngressClass),
		PrepareCreate: mutator(func(c *networkingv1.IngressClass) { c.Generation = 1 }),
		PrepareUpdate: mutatorWithOld(func(c, old *networkingv1.IngressClass) {
			bumpGeneration(c, old, c.Spec, old.Spec)
		}),
		Validate: typedWithOld(validation.IngressClass),

		Columns: []metav1.TableColumnDefinition{
			nameColumn,
			column("Controller", "Controller that is responsible for handling this class"),
			column("Parameters", "A reference to a resource with additional parameters"),
			ageColumn,
		},
		Cells: cells(func(c *networkingv1.IngressClass, now time.Time) []any {
			parameters := none
			if p := c.Spec.Parameters; p != nil {
				if parameters = p.Kind; p.APIGroup != nil {
					parameters += "." + *p.APIGroup
				}
				parameters += "/" + p.Name
			}
			return []any{c.Name, c.Spec.Controller, parameters, age(c.CreationTimestamp.Time, now)}
		}),
	}
}
