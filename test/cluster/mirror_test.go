//lint:file-ignore SA1019 Endpoints are what is mirrored

package cluster

import (
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestEndpointsOfUsersAreMirrored(t *testing.T) {
	c := start(t)
	meta := metav1.ObjectMeta{Name: "outside"}
	mirrored := func(want string) {
		t.Helper()
		c.await("slices with "+want, func() (bool, any) {
			list, err := c.DiscoveryV1().EndpointSlices("default").List(c.ctx, metav1.ListOptions{LabelSelector: "kubernetes.io/service-name=outside"})
			got := ""
			for _, s := range list.Items {
				got += fmt.Sprint(s.Endpoints[0].Addresses[0], ":", *s.Ports[0].Port)
			}
			return err == nil && got == want, got
		})
	}
	service := &corev1.Service{ObjectMeta: meta, Spec: corev1.ServiceSpec{ClusterIP: corev1.ClusterIPNone}}
	if _, err := c.CoreV1().Services("default").Create(c.ctx, service, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	for _, to := range []struct {
		ip   string
		port int32
	}{{"192.0.2.7", 80}, {"192.0.2.8", 80}, {"192.0.2.8", 81}} {
		endpoints := &corev1.Endpoints{ObjectMeta: meta, Subsets: []corev1.EndpointSubset{{
			Addresses: []corev1.EndpointAddress{{IP: to.ip}}, Ports: []corev1.EndpointPort{{Port: to.port}},
		}}}
		if _, err := c.CoreV1().Endpoints("default").Update(c.ctx, endpoints, metav1.UpdateOptions{}); err != nil {
			t.Fatal(err)
		}
		mirrored(fmt.Sprint(to.ip, ":", to.port))
	}
	if err := c.CoreV1().Services("default").Delete(c.ctx, meta.Name, metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	mirrored("")
}
