package ipvs

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/proxy/rules"
)

// Schedulers returns the names of the kernel's schedulers.
func Schedulers() []string {
	return []string{"rr", "wrr", "lc", "wlc", "lblc", "lblcr", "sh", "dh", "sed", "nq", "mh", "fo", "ovf", "twos"}
}

// The flags of a virtual server (IP_VS_SVC_F_*).
const (
	flagPersistent = 0x01
	flagHashed     = 0x02 // set by the kernel
	flagFallback   = 0x08 // sh and mh: pass over destinations of weight 0
	flagPort       = 0x10 // sh and mh: hash the client's port too
	// flagOurs is the third scheduler flag, which no scheduler reads. It tells our virtual servers
	// from those of other programs.
	flagOurs = 0x20
)

// settings are those of a virtual server.
type settings struct {
	scheduler string
	flags     uint32
	timeout   time.Duration // of persistence
}

// server is a virtual server in the kernel.
type server struct {
	settings
	weights map[netip.AddrPort]int // 0: gets no new connections
}

// plan holds the table, and computes the calls that make the kernel match it. It is pure.
type plan struct {
	scheduler string
	addresses dualstack.Addresses // of the node, for node ports
	table     rules.Table
}

// serverOf returns the virtual server that depends on a frontend.
func (p plan) serverOf(f rules.Frontend) (_ rules.Frontend, ok bool) {
	if f.Address.IsUnspecified() {
		f.Address = p.addresses.Of(dualstack.FamilyOf(f.Address))
	}
	return f, f.Address.IsValid()
}

// target returns false if there should be no such virtual server. One without endpoints exists, so
// that its connections can finish.
func (p plan) target(at rules.Frontend) (rules.Target, bool) {
	target, ok := p.table[at]
	if !ok && slices.Contains(p.addresses.All(), at.Address) {
		target, ok = p.table[at.AnyAddress()]
	}
	return target, ok && target.Kind != rules.HostPort
}

func (p plan) settingsFor(t rules.Target) settings {
	s := settings{scheduler: p.scheduler, flags: flagOurs | map[string]uint32{"sh": flagFallback, "mh": flagFallback | flagPort}[p.scheduler]}
	if t.Affinity > 0 {
		s.flags, s.timeout = s.flags|flagPersistent, t.Affinity
	}
	return s
}

type verb int

const (
	addServer verb = iota
	setServer
	deleteServer
	addEndpoint
	setEndpoint
	deleteEndpoint
)

// step is one call to the kernel.
type step struct {
	verb     verb
	at       rules.Frontend
	settings settings
	endpoint netip.AddrPort
	weight   int
}

// steps returns what the virtual server at a frontend needs. have is nil if there is none. New
// endpoints come before old ones go. Those get the weight 0 and keep their connections, except for
// UDP endpoints that no longer serve.
func (p plan) steps(at rules.Frontend, have *server) []step {
	target, wanted := p.target(at)
	if !wanted {
		if have == nil || have.flags&flagOurs == 0 {
			return nil
		}
		return []step{{verb: deleteServer, at: at}}
	}
	var steps []step
	if s := p.settingsFor(target); have == nil {
		steps, have = append(steps, step{verb: addServer, at: at, settings: s}), &server{}
	} else if have.settings != s {
		steps = append(steps, step{verb: setServer, at: at, settings: s})
	}
	for _, e := range target.Endpoints {
		if weight, exists := have.weights[e]; !exists {
			steps = append(steps, step{verb: addEndpoint, at: at, endpoint: e, weight: 1})
		} else if weight != 1 {
			steps = append(steps, step{verb: setEndpoint, at: at, endpoint: e, weight: 1})
		}
	}
	for _, e := range slices.SortedFunc(maps.Keys(have.weights), netip.AddrPort.Compare) {
		_, stays := slices.BinarySearchFunc(target.Endpoints, e, netip.AddrPort.Compare)
		switch {
		case stays:
		case at.Protocol == corev1.ProtocolUDP && !slices.Contains(target.Serving, e):
			steps = append(steps, step{verb: deleteEndpoint, at: at, endpoint: e})
		case have.weights[e] != 0:
			steps = append(steps, step{verb: setEndpoint, at: at, endpoint: e})
		}
	}
	return steps
}

// servers are the virtual servers of a kernel.
type servers map[rules.Frontend]*server

// record applies a step that the kernel has carried out.
func (all servers) record(s step) {
	switch s.verb {
	case addServer:
		all[s.at] = &server{s.settings, map[netip.AddrPort]int{}}
	case setServer:
		all[s.at].settings = s.settings
	case deleteServer:
		delete(all, s.at)
	case addEndpoint, setEndpoint:
		all[s.at].weights[s.endpoint] = s.weight
	case deleteEndpoint:
		delete(all[s.at].weights, s.endpoint)
	}
}
