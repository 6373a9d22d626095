package up

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/bootstrap/internal/addon"
	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/internal/abridge"
)

// Welcome returns a text with the next steps for a running cluster.
func Welcome(c Config) string {
	text := fmt.Sprintf("\nThe cluster is ready: %s, %s.\n\n  xebec status\n  xebec dashboard\n  xebec kubectl get pods -A\n", abridge.Count(c.Masters, "master"), abridge.Count(c.Nodes, "node"))
	if c.Kubeconfig != "" {
		text += fmt.Sprintf("  kubectl get nodes                 # the context %q in %s\n", c.Name, c.Kubeconfig)
	}
	if c.Example && slices.Contains(c.example(), addon.ExampleIngress) {
		host := strings.TrimSuffix(netip.AddrPortFrom(c.ingressAddress(), 80).String(), ":80")
		text += fmt.Sprintf("  %-33s # the example, through its Ingress\n", "curl http://"+host+"/hello")
	}
	if c.Example {
		text += fmt.Sprintf("  %-33s # the example, through any node\n", "curl http://"+netip.AddrPortFrom(c.nodes()[0].address, 30080).String())
	}
	down := "xebec down"
	if c.Dir != Defaults().Dir { // without the flag it would delete another cluster
		down += " --dir '" + strings.ReplaceAll(c.Dir, "'", `'\''`) + "'"
	}
	return text + fmt.Sprintf("  %-33s # deletes the cluster and all its data\n", down)
}

// ingressAddress returns the address of the example's Ingress: a node's, unless there is a pool.
func (c Config) ingressAddress() netip.Addr {
	address := c.nodes()[0].address
	if c.LoadBalancerAddresses == "" {
		return address
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	k, _, err := phase.Client(c.gateway().api(), c.pkiDir(), certs.Admin)
	if err != nil {
		return address
	}
	if i, err := k.NetworkingV1().Ingresses("default").Get(ctx, "hello", metav1.GetOptions{}); err == nil && len(i.Status.LoadBalancer.Ingress) > 0 {
		address, _ = netip.ParseAddr(i.Status.LoadBalancer.Ingress[0].IP)
	}
	return address
}
