package up

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/test/internal/uptest"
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
	c.Eventually("the controller's Lease is rarely renewed", func() error {
		lease, err := c.API.CoordinationV1().Leases("kube-system").Get(t.Context(), "xebec-ingress", metav1.GetOptions{})
		if err == nil && *lease.Spec.LeaseDurationSeconds <= 15 {
			err = fmt.Errorf("it lasts %d s", *lease.Spec.LeaseDurationSeconds)
		}
		return err
	})
	if *rollouts > 0 {
		c.rollOutBehindIngress(t)
	}
	c.Kubectl("delete", "ingress", "web")
}

var rollouts = flag.Int("up.rollouts", 0, "rolling updates of a server without preStop, under requests through its Ingress")

func (c *cluster) rollOutBehindIngress(t *testing.T) {
	c.Kubectl("create", "ingress", "all", "--rule", "/*=web:80")
	get := func() error {
		answer, err := fetch(netip.AddrPortFrom(c.firstNode(), 80))
		if err == nil && !strings.HasPrefix(answer, "First ") {
			err = fmt.Errorf("got %q", answer)
		}
		return err
	}
	c.Eventually("reach the server", get)
	ctx, stop := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	var sent atomic.Int64
	defer clients.Wait()
	defer stop()
	for range 4 {
		clients.Go(func() {
			for ; ctx.Err() == nil; sent.Add(1) {
				if err := get(); err != nil {
					t.Errorf("a request fails: %v", err)
					return
				}
			}
		})
	}
	for i := range *rollouts {
		c.Kubectl("set", "env", "deployment/web", fmt.Sprint("ROUND=", i))
		c.Kubectl("rollout", "status", "deployment/web", "--timeout", uptest.Limit.String())
	}
	t.Logf("%d requests in %d rolling updates", sent.Load(), *rollouts)
	stop()
	clients.Wait()
	c.Kubectl("delete", "ingress", "all")
}
