package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/internal/apis/metricsapi"
	"github.com/xebec-io/xebec/internal/kube/condition"
	"github.com/xebec-io/xebec/internal/kube/nodeaddress"
)

// health is the output of `xebec status -o json`.
type health struct {
	Healthy  bool                `json:"healthy"`
	Problems []string            `json:"problems"` // sentences with a remedy; commands are in backquotes
	Masters  []clusterapi.Master `json:"masters,omitempty"`
	Nodes    []nodeRow           `json:"nodes,omitempty"`
	Alerts   []metricsapi.Alert  `json:"alerts,omitempty"` // those that are firing
}

type nodeRow struct {
	Name          string `json:"name"`
	Address       string `json:"address"`
	Ready         bool   `json:"ready"`
	Unschedulable bool   `json:"unschedulable"`
	Pods          int    `json:"pods"`
	Running       int    `json:"running"`
	Version       string `json:"version"`
}

const (
	startOrRemove = "%s %s is unreachable: run `xebec start` on it or, if it is lost for good, `xebec remove %[2]s`."
	makeRoom      = "On %s, the disk %s: delete files there or enlarge it."
	seeWhy        = "`xebec why` and the host's log have the details."
)

func (h *health) problem(format string, args ...any) {
	h.Problems = append(h.Problems, cell(fmt.Sprintf(format, args...)))
}

// serving reports whether the API of a master is ready, which proves a quorum.
func (h *health) serving() bool {
	return len(h.Masters) == 0 || // They cannot be listed.
		slices.ContainsFunc(h.Masters, func(m clusterapi.Master) bool { return m.Report != nil && m.Report.NotReady == "" })
}

func (h *health) checkMasters() {
	var missing []string
	var led, backsUp bool
	for _, m := range h.Masters {
		if m.Report == nil {
			missing = append(missing, cmp.Or(m.Name, m.Address))
		} else {
			led, backsUp = led || m.Report.Leader != 0 || m.ID == 0, backsUp || m.Report.BacksUp
		}
	}
	switch {
	case !h.serving() && missing != nil && !QuorumOf(h.Masters).Enough():
		h.problem("The store has no quorum: run `xebec start` on the missing masters (%s) or, if they are lost for good, "+
			"`xebec recover` on a surviving master.", strings.Join(missing, ", "))
		missing, led = nil, false // Removing them would need a quorum.
	case !led:
		h.problem("The store has no leader: if that lasts, check that the masters reach one another on the peer port.")
	}
	for _, name := range missing {
		h.problem(startOrRemove, "Master", name)
	}
	for _, m := range h.Masters {
		r := m.Report
		if r == nil {
			continue
		}
		if r.DiskStalled != "" {
			h.problem("On master %s, %s: check the disk and its load.", m.Name, r.DiskStalled)
		} else if r.NotReady != "" && led {
			h.problem("Master %s is not ready (%s): %s", m.Name, r.NotReady, seeWhy)
		}
		if r.BackupFails() {
			h.problem("Backups fail (%s): make the --backup target writable for %s.", r.Backup, m.Name)
		} else if backsUp && !r.BacksUp && r.Leader == m.ID {
			h.problem("No backups are written, because the leader %s has no --backup: give every master the same target.", m.Name)
		}
		for _, c := range r.Components {
			switch {
			case c.Problem == "":
			case c.Name == clusterapi.DiskComponent:
				h.problem(makeRoom, "master "+m.Name, c.Problem)
			default:
				h.problem("Component %s of master %s is failing (%s): %s", c.Name, m.Name, c.Problem, seeWhy)
			}
		}
	}
	h.Problems = append(h.Problems, clusterapi.Alarms(h.Masters)...)
}

func (h *health) checkNode(n *corev1.Node) {
	if !h.serving() {
		return // Nodes cannot report, so their conditions are stale.
	}
	ready, components := condition.OfNode(n, corev1.NodeReady), condition.OfNode(n, clusterapi.ComponentsHealthy)
	switch disk := clusterapi.FullDisk(components.Message); {
	case components.Reason == clusterapi.StoreRefused:
		h.problem("Node %s reports: %s.", n.Name, components.Message)
	case ready.Status == corev1.ConditionUnknown:
		if !slices.Contains(h.Problems, fmt.Sprintf(startOrRemove, "Master", n.Name)) {
			h.problem(startOrRemove, "Node", n.Name)
		}
	case disk != "":
		h.problem(makeRoom, "node "+n.Name, disk)
	case ready.Status != corev1.ConditionTrue:
		h.problem("Node %s is not ready (%s): %s", n.Name, cmp.Or(ready.Message, "it has not reported yet"), seeWhy)
	case components.Status == corev1.ConditionFalse:
		h.problem("A component of node %s is failing (%s): %s", n.Name, components.Message, seeWhy)
	case slices.ContainsFunc(n.Spec.Taints, func(t corev1.Taint) bool { return t.Key == nodeaddress.Uninitialized }):
		h.problem("Node %s takes no ordinary pods until a cloud controller manager removes its taint %s: install one, or read its log.", n.Name, nodeaddress.Uninitialized)
	}
}
