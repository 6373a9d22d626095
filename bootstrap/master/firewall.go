package master

import (
	"context"

	"github.com/xebec-io/xebec/bootstrap/internal/beacon"
	"github.com/xebec-io/xebec/internal/linux/firewall"
	"github.com/xebec-io/xebec/network"
)

func (c Config) firewallRules() firewall.Config {
	ports := firewall.TCP(c.APIPort)
	if c.Etcd == nil {
		ports = firewall.TCP(c.APIPort, c.ClientPort, c.PeerPort)
		ports = append(ports, firewall.UDP(beacon.Port)...)
	}
	if c.RoutePods {
		ports = append(ports, firewall.UDP(network.VXLANPort, network.WireGuardPort)...)
	}
	return firewall.Config{Name: firewall.Master, Ports: ports, Families: c.serviceRanges().Families()}
}

// openFirewall comes before the store is opened, because a joining member must be reachable. A
// failure does not stop the master: the component "firewall" retries and reports it.
func (m *master) openFirewall(ctx context.Context) {
	if _, err := firewall.Ensure(ctx, m.firewallRules()); err != nil {
		m.Logger.Error("firewall sync failed", "err", err)
	}
}

func (m *master) manageFirewall(ctx context.Context) error {
	return firewall.Run(ctx, m.firewallRules(), m.Logger)
}
