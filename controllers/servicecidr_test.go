package controllers

import (
	"context"
	"fmt"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver/apitest"
)

func TestServiceAddressesAreReported(t *testing.T) {
	k := apitest.Start(t)
	runSelected(t, k, Config{Selection: []string{"ipaddress", "servicecidr"}})
	const (
		services   = "/api/v1/namespaces/default/services"
		service    = `{"metadata":{"name":%q},"spec":{"clusterIP":%q,"ports":[{"port":80}]}}`
		networking = "/apis/networking.k8s.io/v1"
	)
	addresses := func(ctx context.Context) (string, error) {
		list, err := k.NetworkingV1().IPAddresses().List(ctx, metav1.ListOptions{FieldSelector: "metadata.name!=10.96.0.1"})
		var all []string
		for _, a := range list.Items {
			all = append(all, a.Name+"="+a.Spec.ParentRef.Name)
		}
		return strings.Join(all, " "), err
	}
	send(t, k, "POST", networking+"/ipaddresses", `{"metadata":{"name":"192.0.2.7"},"spec":{"parentRef":{"resource":"gateways","name":"foreign"}}}`)
	send(t, k, "POST", services, fmt.Sprintf(service, "headless", "None"))
	send(t, k, "POST", services, fmt.Sprintf(service, "first", "10.96.0.5"))
	shows(t, "10.96.0.5=first 192.0.2.7=foreign", addresses)
	send(t, k, "DELETE", services+"/first", "{}")
	send(t, k, "POST", services, fmt.Sprintf(service, "second", "10.96.0.5"))
	shows(t, "10.96.0.5=second 192.0.2.7=foreign", addresses)
	send(t, k, "DELETE", networking+"/ipaddresses/10.96.0.5", "{}")
	shows(t, "10.96.0.5=second 192.0.2.7=foreign", addresses)
	send(t, k, "DELETE", services+"/second", "{}")
	shows(t, "192.0.2.7=foreign", addresses)

	for name, c := range map[string]struct{ cidr, want string }{
		"inside": {"10.96.8.0/24", "True"}, "wider": {"10.96.0.0/12", "False"}, "outside": {"172.20.0.0/24", "False"},
	} {
		send(t, k, "POST", networking+"/servicecidrs", fmt.Sprintf(`{"metadata":{"name":%q},"spec":{"cidrs":[%q]}}`, name, c.cidr))
		shows(t, c.want, func(ctx context.Context) (string, error) {
			cidr, err := k.NetworkingV1().ServiceCIDRs().Get(ctx, name, metav1.GetOptions{})
			if err != nil || len(cidr.Status.Conditions) == 0 {
				return "", err
			}
			return string(cidr.Status.Conditions[0].Status), nil
		})
	}
}
