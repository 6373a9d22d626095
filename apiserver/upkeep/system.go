package upkeep

import (
	"context"
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/internal/dualstack"
)

// apiPort is the port of the Service "kubernetes".
const apiPort = 443

// authenticationConfigMap is the name of the ConfigMap that publishAuthentication writes.
const authenticationConfigMap = "extension-apiserver-authentication"

// publishAuthentication publishes the CAs and header names by which extension API servers
// authenticate requests.
func (c *Controller) publishAuthentication(ctx context.Context) error {
	data := c.authentication()
	if len(data) == 0 {
		return nil
	}
	about := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: authenticationConfigMap, Namespace: metav1.NamespaceSystem}, Data: data}
	resource := c.resource("", "configmaps")
	if err := c.ensure(ctx, resource, about); err != nil {
		return err
	}
	kind := c.Cache.Kind(resource)
	if o := kind.Get(kind.Key(about.Namespace, about.Name)); o != nil {
		obj, err := o.Decoded()
		if err != nil {
			return err
		}
		if !maps.Equal(obj.(*corev1.ConfigMap).Data, data) {
			err := c.Writer.Act(ctx, c.target(resource, about.Namespace, about.Name), func(obj registry.Object) error {
				obj.(*corev1.ConfigMap).Data = data
				return nil
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *Controller) authentication() map[string]string {
	if c.CurrentAuthentication != nil {
		return c.CurrentAuthentication()
	}
	return c.Authentication
}

// publishChangedCAs is publishAuthentication for when this master's own data has changed.
func (c *Controller) publishChangedCAs(ctx context.Context) error {
	data := c.authentication()
	if c.published != nil && !maps.Equal(data, c.published) {
		if err := c.publishAuthentication(ctx); err != nil {
			return err
		}
	}
	c.published = data
	return nil
}

// ensureSystemObjects creates the default roles, priority classes, namespaces and Service.
func (c *Controller) ensureSystemObjects(ctx context.Context) error {
	if err := c.ensureClusterRoles(ctx); err != nil {
		return err
	}
	if err := c.ensurePriorityClasses(ctx); err != nil {
		return err
	}
	if err := c.publishServiceRange(ctx); err != nil {
		return fmt.Errorf("ServiceCIDR kubernetes: %w", err)
	}
	for _, name := range []string{metav1.NamespaceSystem, metav1.NamespacePublic, corev1.NamespaceNodeLease} {
		if err := c.ensureNamespace(ctx, name); err != nil {
			return err
		}
	}
	if err := c.ensureNamespacedRoles(ctx); err != nil {
		return err
	}
	if err := c.publishAuthentication(ctx); err != nil {
		return fmt.Errorf("publish the authentication ConfigMap for extension API servers: %w", err)
	}
	if err := c.ensureNamespace(ctx, metav1.NamespaceDefault); err != nil {
		return err
	}
	if !c.Address.IsValid() {
		return nil
	}
	service := &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{
			Name: "kubernetes", Namespace: metav1.NamespaceDefault,
			Labels: map[string]string{"component": "apiserver", "provider": "kubernetes"},
		},
		Spec: corev1.ServiceSpec{
			Type:      corev1.ServiceTypeClusterIP,
			ClusterIP: c.ServiceRange.Addr().Next().String(),
			Ports:     []corev1.ServicePort{{Name: "https", Protocol: corev1.ProtocolTCP, Port: apiPort, TargetPort: intstr.FromInt32(int32(c.Address.Port()))}},
		},
	}
	if err := c.ensure(ctx, c.resource("", "services"), service); err != nil {
		return fmt.Errorf("service kubernetes: %w", err)
	}
	return nil
}

func (c *Controller) ensureNamespace(ctx context.Context, name string) error {
	if err := c.ensure(ctx, c.resource("", "namespaces"), &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name}}); err != nil {
		return fmt.Errorf("namespace %s: %w", name, err)
	}
	return nil
}

// Initialized reports whether the cluster has its system namespaces and default roles. It looks for
// the namespace default, which is created after them and cannot be deleted. So a restarted master
// needs no write, which a full store would refuse.
func (c *Controller) Initialized() bool {
	namespaces := c.resource("", "namespaces")
	if namespaces == nil {
		return true // Nothing will be created.
	}
	kind := c.Cache.Kind(namespaces)
	return kind.Get(kind.Key("", metav1.NamespaceDefault)) != nil
}

// publishServiceRange creates the default ServiceCIDR, from which network plugins learn the range
// of cluster IPs. It adds the second range of a cluster that has become dual-stack.
func (c *Controller) publishServiceRange(ctx context.Context) error {
	resource := c.resource(networkingv1.GroupName, "servicecidrs")
	cidr := &networkingv1.ServiceCIDR{
		ObjectMeta: metav1.ObjectMeta{Name: "kubernetes"},
		Spec:       networkingv1.ServiceCIDRSpec{CIDRs: dualstack.Ranges{c.ServiceRange, c.SecondaryServiceRange}.Strings()},
	}
	if err := c.ensure(ctx, resource, cidr); err != nil {
		return err
	}
	return c.Writer.Act(ctx, c.target(resource, "", cidr.Name), func(obj registry.Object) error {
		spec, status := &obj.(*networkingv1.ServiceCIDR).Spec, &obj.(*networkingv1.ServiceCIDR).Status
		if slices.Equal(spec.CIDRs, cidr.Spec.CIDRs[:1]) {
			spec.CIDRs = cidr.Spec.CIDRs
		}
		if len(status.Conditions) == 0 {
			meta.SetStatusCondition(&status.Conditions, metav1.Condition{
				Type: networkingv1.ServiceCIDRConditionReady, Status: metav1.ConditionTrue, Message: "Kubernetes default Service CIDR is ready",
			})
		}
		return nil
	})
}
