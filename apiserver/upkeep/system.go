package upkeep

import (
	"context"
	"fmt"
	"maps"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/xebec-io/xebec/apiserver/registry"
)

// apiPort is where the service "kubernetes" listens.
const apiPort = 443

// introduction is the name of the config map that introduce writes.
const introduction = "extension-apiserver-authentication"

// introduce lets other API servers know whom they may believe.
func (u *Upkeep) introduce(ctx context.Context) error {
	if len(u.Authentication) == 0 {
		return nil
	}
	about := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: introduction, Namespace: metav1.NamespaceSystem}, Data: u.Authentication}
	row := u.row("", "configmaps")
	if err := u.ensure(ctx, row, about); err != nil {
		return err
	}
	kind := u.Cache.Kind(row)
	if o := kind.Get(kind.Key(about.Namespace, about.Name)); o != nil {
		obj, err := o.Decoded()
		if err != nil {
			return err
		}
		if !maps.Equal(obj.(*corev1.ConfigMap).Data, u.Authentication) {
			err := u.Writer.Act(ctx, u.target(row, about.Namespace, about.Name), func(obj registry.Object) error {
				obj.(*corev1.ConfigMap).Data = u.Authentication
				return nil
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// makeSystemObjects makes the roles, the namespaces and the service that every cluster has.
func (u *Upkeep) makeSystemObjects(ctx context.Context) error {
	if err := u.makeRoles(ctx); err != nil {
		return err
	}
	if err := u.makePriorityClasses(ctx); err != nil {
		return err
	}
	if err := u.publishServiceRange(ctx); err != nil {
		return fmt.Errorf("ServiceCIDR kubernetes: %w", err)
	}
	for _, name := range []string{metav1.NamespaceSystem, metav1.NamespacePublic, corev1.NamespaceNodeLease, metav1.NamespaceDefault} { // who waits for the last finds all
		if err := u.ensure(ctx, u.row("", "namespaces"), &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name}}); err != nil {
			return fmt.Errorf("namespace %s: %w", name, err)
		}
	}
	if err := u.makeLocalRoles(ctx); err != nil {
		return err
	}
	if err := u.introduce(ctx); err != nil {
		return fmt.Errorf("authentication for other API servers: %w", err)
	}
	if !u.Address.IsValid() {
		return nil
	}
	service := &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{
			Name: "kubernetes", Namespace: metav1.NamespaceDefault,
			Labels: map[string]string{"component": "apiserver", "provider": "kubernetes"},
		},
		Spec: corev1.ServiceSpec{
			Type:      corev1.ServiceTypeClusterIP,
			ClusterIP: u.ServiceRange.Addr().Next().String(),
			Ports:     []corev1.ServicePort{{Name: "https", Protocol: corev1.ProtocolTCP, Port: apiPort, TargetPort: intstr.FromInt32(int32(u.Address.Port()))}},
		},
	}
	if err := u.ensure(ctx, u.row("", "services"), service); err != nil {
		return fmt.Errorf("service kubernetes: %w", err)
	}
	return nil
}

// publishServiceRange makes the ServiceCIDR by which network plugins learn the addresses of services.
func (u *Upkeep) publishServiceRange(ctx context.Context) error {
	row := u.row(networkingv1.GroupName, "servicecidrs")
	cidr := &networkingv1.ServiceCIDR{
		ObjectMeta: metav1.ObjectMeta{Name: "kubernetes"},
		Spec:       networkingv1.ServiceCIDRSpec{CIDRs: []string{u.ServiceRange.String()}},
	}
	if err := u.ensure(ctx, row, cidr); err != nil {
		return err
	}
	return u.Writer.Act(ctx, u.target(row, "", cidr.Name), func(obj registry.Object) error {
		status := &obj.(*networkingv1.ServiceCIDR).Status
		if len(status.Conditions) == 0 {
			meta.SetStatusCondition(&status.Conditions, metav1.Condition{
				Type: networkingv1.ServiceCIDRConditionReady, Status: metav1.ConditionTrue, Message: "Kubernetes default Service CIDR is ready",
			})
		}
		return nil
	})
}
