package clusterapi

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/internal/component"
)

// DiskComponent is the component of masters and nodes whose problem is a full disk.
const DiskComponent = "disk"

// ComponentsHealthy is the node condition that describes the node's components besides the kubelet.
const ComponentsHealthy corev1.NodeConditionType = "XebecComponentsHealthy"

// StoreRefused is the reason of a node's condition on its components while it follows no master.
const StoreRefused = "StoreRefused"

// FilledByClaim precedes "NAMESPACE/NAME," in the message of a node's condition DiskPressure, if a
// volume that has outgrown that claim is the cause.
const FilledByClaim = "because of claim "

// DiskFull reports whether the master's disk is full.
func (r *Report) DiskFull() bool {
	return slices.ContainsFunc(r.Components, func(c component.Status) bool { return c.Name == DiskComponent && c.Problem != "" })
}

// FullDisk returns the problem of DiskComponent in the message of a node's condition, or "".
func FullDisk(message string) string {
	for part := range strings.SplitSeq(message, "; ") {
		if problem, ok := strings.CutPrefix(part, DiskComponent+": /"); ok {
			return "/" + problem
		}
	}
	return ""
}

// BackupFails reports whether the master tries to write backups and cannot.
func (r *Report) BackupFails() bool { return strings.Contains(r.Backup, "archiving fails") }

// Alarm is an active alarm of the store.
type Alarm struct {
	Kind   string `json:"kind"` // NOSPACE or CORRUPT
	Member uint64 `json:"member,string"`
}

// Alarms returns a sentence with a remedy for each alarm that the masters know.
func Alarms(masters []Master) (sentences []string) {
	names, alarms := map[uint64]string{}, []Alarm{}
	for _, m := range masters {
		if names[m.ID] = m.Name; m.Report != nil {
			alarms = append(alarms, m.Report.Alarms...)
		}
	}
	for _, a := range alarms {
		effect := "rejects all writes: compare the members with `etcdctl endpoint hashkv --cluster`, and restore a backup if they differ"
		if a.Kind == "NOSPACE" {
			effect = "accepts only reads and deletions: free disk space there and, if the alarm stays, run `etcdctl alarm disarm`"
		}
		name := cmp.Or(names[a.Member], fmt.Sprintf("member %x", a.Member))
		sentences = append(sentences, fmt.Sprintf("The store has the alarm %s for %s, and %s.", a.Kind, name, effect))
	}
	slices.Sort(sentences)
	return slices.Compact(sentences)
}
