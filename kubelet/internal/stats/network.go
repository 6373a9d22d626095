package stats

import (
	"os"
	"strings"
)

// Interface has the counters of a network interface.
type Interface struct {
	Name              string
	Receive, Transmit Traffic
}

// Traffic counts one direction of an interface.
type Traffic struct{ Bytes, Packets, Errors, Dropped int64 }

// interfaces returns the interfaces in the network namespace of a process, except for loopback and
// the host's ends of pods' links. A process that has exited has none.
func interfaces(pid string) []Interface {
	text, _ := os.ReadFile("/proc/" + pid + "/net/dev")
	var list []Interface
	for line := range strings.Lines(string(text)) {
		name, counters, _ := strings.Cut(strings.TrimSpace(line), ":")
		f := strings.Fields(counters)
		if len(f) < 12 || name == "lo" || strings.HasPrefix(name, "veth") {
			continue
		}
		traffic := func(f []string) Traffic { return Traffic{number(f[0]), number(f[1]), number(f[2]), number(f[3])} }
		list = append(list, Interface{name, traffic(f), traffic(f[8:])})
	}
	return list
}
