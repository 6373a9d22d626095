package addon

import (
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/internal/apis/addresspool"
)

func TestLoadBalancerSettings(t *testing.T) {
	k, ctx := apitest.Start(t), t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	install := func(pool, want string) {
		t.Helper()
		must(Install(ctx, k.Rest, phase.Cluster{LoadBalancerAddresses: pool}, 0, LoadBalancer))
		settings, err := k.CoreV1().ConfigMaps(metav1.NamespaceSystem).Get(ctx, addresspool.ConfigMap, metav1.GetOptions{})
		must(err)
		if got := fmt.Sprint(settings.Data); got != want {
			t.Errorf("with the pool %q: got %s, want %s", pool, got, want)
		}
	}
	install("", "map[addresses: reservedPorts:22]")
	install("192.0.2.8/29", "map[addresses:192.0.2.8/29 reservedPorts:22]")
	install("", "map[addresses:192.0.2.8/29 reservedPorts:22]")

	// The upgrade of a cluster in which another controller has served a Service.
	must(k.CoreV1().ConfigMaps(metav1.NamespaceSystem).Delete(ctx, addresspool.ConfigMap, metav1.DeleteOptions{}))
	service, err := k.CoreV1().Services("default").Create(ctx, &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{Name: "web"},
		Spec:       corev1.ServiceSpec{Type: corev1.ServiceTypeLoadBalancer, Ports: []corev1.ServicePort{{Port: 80}}},
	}, metav1.CreateOptions{})
	must(err)
	service.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: "192.0.2.1"}}
	_, err = k.CoreV1().Services("default").UpdateStatus(ctx, service, metav1.UpdateOptions{})
	must(err)
	install("", "map[addresses: default:none reservedPorts:22]")
}
