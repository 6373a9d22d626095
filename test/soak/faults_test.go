package soak

import (
	"fmt"

	"github.com/xebec-io/xebec/test/internal/hosttest"
)

type fault struct {
	name     string
	disturbs []string // the clients that may fail in its window
	cause    func() (heal func())
}

func (c *cluster) faults() []fault {
	api := []string{"writes", "token", "churn", "metrics", "logs"}
	return []fault{
		{"the first master is cut off", api, cutOff(c.masters[0])},
		{"the database's node loses power", []string{"database", "ingress", "token", "churn", "metrics", "logs"}, powerOff(c.nodes[1])},
		{"the second master loses power", api, powerOff(c.masters[1])},
		{"the first node is cut off", []string{"ingress", "token", "churn", "metrics", "logs"}, cutOff(c.nodes[0])},
		{"the quorum is lost", api, powerOff(c.masters[1:]...)},
		{"the third master's process hangs", api, suspend(c.masters[2], "xebec server")},
	}
}

func powerOff(hosts ...*hosttest.Host) func() func() {
	return func() func() {
		for _, h := range hosts {
			h.PowerOff()
		}
		return func() {
			for _, h := range hosts {
				h.PowerOn()
				h.Run("xebec start")
			}
		}
	}
}

func cutOff(h *hosttest.Host) func() func() {
	return scripts(h, `nft 'table inet soak {
		chain in { type filter hook prerouting priority -500; iifname eth0 drop; }
		chain out { type filter hook postrouting priority 0; oifname eth0 drop; }
	}'`, "nft delete table inet soak")
}

// suspend stops a process of a host, which has its own PID namespace.
func suspend(h *hosttest.Host, command string) func() func() {
	pattern := fmt.Sprintf(" --full '^[^ ]*%s'", command)
	return scripts(h, "pkill -STOP"+pattern, "pkill -CONT"+pattern)
}

func scripts(h *hosttest.Host, cause, heal string) func() func() {
	return func() func() {
		h.Run(cause)
		return func() { h.Run(heal) }
	}
}
