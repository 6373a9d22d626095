package up

import (
	"github.com/xebec-io/xebec/bootstrap/internal/support"
	"github.com/xebec-io/xebec/internal/linux/machine"
)

// SupportHosts returns the sources of a support bundle for the cluster in dir.
func SupportHosts(c Config, dir string) []support.Host {
	hosts := []support.Host{{Name: "machine", Dir: dir, Kind: support.Up, Run: support.RunLocally}}
	for _, s := range c.processes() {
		h := support.Host{Name: s.name, Dir: s.dir, Kind: support.Sandbox, Run: support.RunLocally}
		if m, alive, _ := machine.Find(s.dir); alive { // else it counts as stopped
			h.PID = m.PID
		}
		hosts = append(hosts, h)
	}
	return hosts
}
