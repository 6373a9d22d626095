package up

import (
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// The first Ingress starts the proxy. Each node then serves it on port 80, and sees the client's
// address.
func (c *cluster) testIngress(t *testing.T) {
	pods, err := c.API.CoreV1().Pods("kube-system").List(t.Context(), metav1.ListOptions{LabelSelector: "app.kubernetes.io/name=xebec-ingress"})
	if err != nil || len(pods.Items) > 0 {
		t.Fatalf("the proxy runs before the first Ingress: %v, %v", pods, err)
	}
	subnet := c.Subnet.Addr().As4()
	host := fmt.Sprintf("10.%d.%d.1,fd00:10:%[1]d:%d::1", subnet[1], subnet[2])
	c.Kubectl("create", "ingress", "web", "--rule", "web.test/*=web:80",
		"--annotation", "nginx.ingress.kubernetes.io/allowlist-source-range="+host)
	client := http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	c.Eventually("reach the Ingress at both nodes", func() error {
		ingress, err := c.API.NetworkingV1().Ingresses("default").Get(t.Context(), "web", metav1.GetOptions{})
		if err != nil || len(ingress.Status.LoadBalancer.Ingress) < 2 {
			return fmt.Errorf("status %v, %v", ingress.Status, err)
		}
		for _, entry := range ingress.Status.LoadBalancer.Ingress {
			request, _ := http.NewRequest(http.MethodGet, "http://"+netip.AddrPortFrom(netip.MustParseAddr(entry.IP), 80).String(), nil)
			request.Host = "web.test"
			response, err := client.Do(request)
			if err != nil {
				return err
			}
			body, _ := io.ReadAll(response.Body)
			if response.Body.Close(); !strings.HasPrefix(string(body), "First ") {
				return fmt.Errorf("%s answers %q", entry.IP, body)
			}
		}
		return nil
	})
	c.Kubectl("delete", "ingress", "web")
}
