package upgrade

import (
	"fmt"
	"slices"
	"strings"

	"github.com/xebec-io/xebec/bootstrap/internal/remote"
	"github.com/xebec-io/xebec/bootstrap/internal/upgrade/agent"
)

// view is what a run has seen of the cluster. Its methods do no I/O.
type view struct {
	hosts   []*host
	cluster *agent.Cluster // nil if the API is down
}

type host struct {
	Host
	status *agent.Status // nil if the host did not respond, and err says why
	err    error
}

func (h *host) has(match func(agent.ServiceStatus) bool) bool {
	return h.status != nil && slices.ContainsFunc(h.status.Services, match)
}

func (h *host) isMaster() bool { return h.has(func(s agent.ServiceStatus) bool { return s.Master }) }

func (h *host) serves(name string) bool {
	return h.has(func(s agent.ServiceStatus) bool { return s.Host == name })
}

func (h *host) runs(build string) bool {
	return h.status.Installed == build && !h.has(func(s agent.ServiceStatus) bool { return s.Build.ID != build })
}

// unhealthy returns the names of the services that are not healthy, and their problems.
func (h *host) unhealthy() (names []string, problems string) {
	var list []string
	for _, s := range h.status.Services {
		if s.Problem != "" {
			names, list = append(names, s.Name()), append(list, s.Problem)
		}
	}
	return names, remote.Printable(strings.Join(list, "; "))
}

func (v view) masters() []*host {
	return slices.DeleteFunc(slices.Clone(v.hosts), func(h *host) bool { return !h.isMaster() })
}

// fewMasters reports whether the restart of one master loses the quorum.
func (v view) fewMasters() bool {
	n := 0
	for _, h := range v.masters() {
		for _, s := range h.status.Services {
			if s.Master {
				n++
			}
		}
	}
	return n < 3
}

// generation returns the number of the last upgrade that any host has completed.
func (v view) generation() (n int) {
	for _, h := range v.hosts {
		if h.status != nil {
			n = max(n, h.status.Generation)
		}
	}
	return n
}

// missing describes the cluster's masters and nodes that no responding host serves.
func (v view) missing() (masters, nodes []string) {
	var silent []string
	for _, h := range v.hosts {
		if h.status == nil {
			silent = append(silent, fmt.Sprintf("%s does not respond: %v", h.Name, h.err))
		}
	}
	absent := func(kind string, members []agent.Member) (list []string) {
		for _, m := range members {
			if !slices.ContainsFunc(v.hosts, func(h *host) bool { return h.serves(m.Name) }) {
				list = append(list, fmt.Sprintf("the %s %s was not reached", kind, m.Name))
			}
		}
		return list
	}
	if v.cluster != nil {
		masters, nodes = absent("master", v.cluster.Masters), absent("node", v.cluster.Nodes)
	}
	if len(masters) > 0 {
		return append(masters, silent...), nodes
	}
	return nil, append(nodes, silent...)
}

// checkOneCluster rejects a host that is a master or node of another cluster, or of none.
func (v view) checkOneCluster() error {
	if v.cluster == nil || len(v.cluster.Masters) == 0 {
		return nil
	}
	for _, h := range v.hosts {
		if h.status != nil && !slices.ContainsFunc(slices.Concat(v.cluster.Masters, v.cluster.Nodes), func(m agent.Member) bool { return h.serves(m.Name) }) {
			return fmt.Errorf("%s is not a member of the cluster: take it out of the file, or join it", h.Name)
		}
	}
	return nil
}
