package addon

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/internal/apis/addresspool"
)

// CheckPool checks the value of --load-balancer-addresses against the disabled add-ons and the
// ranges of pods and Services.
func CheckPool(pool string, disabled []string, cluster ...netip.Prefix) error {
	if pool != "" && slices.Contains(disabled, LoadBalancer.Name) {
		return errors.New("--load-balancer-addresses has no effect with --disable load-balancer: remove one of them")
	}
	if _, err := addresspool.Parse(pool, cluster...); err != nil {
		return fmt.Errorf("--load-balancer-addresses: %w", err)
	}
	return nil
}

// configureLoadBalancer creates the load balancer's settings if they are missing. A pool that is not
// empty replaces the stored one.
func configureLoadBalancer(ctx context.Context, k kubernetes.Interface, pool string) error {
	api := k.CoreV1().ConfigMaps(metav1.NamespaceSystem)
	settings, err := api.Get(ctx, addresspool.ConfigMap, metav1.GetOptions{})
	if err == nil && pool != "" {
		if settings.Data == nil {
			settings.Data = map[string]string{}
		}
		settings.Data[addresspool.AddressesKey] = pool
		_, err = api.Update(ctx, settings, metav1.UpdateOptions{})
	}
	if !apierrors.IsNotFound(err) {
		return err
	}

	data := map[string]string{addresspool.AddressesKey: pool, addresspool.ReservedPortsKey: "22"}
	services, err := k.CoreV1().Services("").List(ctx, metav1.ListOptions{FieldSelector: "spec.type=LoadBalancer"})
	if err != nil {
		return err
	}
	// An older cluster may have a controller of its own, which would compete for each new Service.
	if pool == "" && slices.ContainsFunc(services.Items, func(s corev1.Service) bool {
		return s.Spec.LoadBalancerClass == nil && addresspool.ForeignStatus(&s)
	}) {
		data[addresspool.DefaultKey] = "none"
	}
	_, err = api.Create(ctx, &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: addresspool.ConfigMap}, Data: data}, metav1.CreateOptions{})
	return err
}
