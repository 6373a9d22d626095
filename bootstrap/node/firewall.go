package node

import (
	"context"

	"github.com/xebec-io/xebec/bootstrap/internal/beacon"
	"github.com/xebec-io/xebec/internal/linux/firewall"
	"github.com/xebec-io/xebec/internal/linux/linkdevice"
	"github.com/xebec-io/xebec/network"
	"github.com/xebec-io/xebec/proxy"
)

// Kubernetes' default range. Node ports outside it work too as long as they lead to a pod's own
// address, because all traffic to the pod range is forwarded.
const firstNodePort, lastNodePort = 30000, 32767

func (n *node) manageFirewall(ctx context.Context) error {
	pods := n.podRanges().All()
	ports := append(firewall.TCP(kubeletPort, proxy.HealthPort), firewall.UDP(network.VXLANPort, network.WireGuardPort, linkdevice.Port, beacon.Port)...)
	for _, protocol := range []string{"tcp", "udp"} {
		ports = append(ports, firewall.Ports{Protocol: protocol, First: firstNodePort, Last: lastNodePort, Redirected: true})
	}
	return firewall.Run(ctx, firewall.Config{Name: firewall.Node, Routed: pods, Trusted: pods, Ports: ports, Families: n.podRanges().Families()}, n.Logger)
}
