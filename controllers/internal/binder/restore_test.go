package binder

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func TestPlanRestore(t *testing.T) {
	const (
		restoring = "{metadata: {annotations: {xebec.io/restores-claim: old}}, spec: {volumeName: v}}"
		kept      = `{metadata: {annotations: {pv.kubernetes.io/provisioned-by: p}}, status: {phase: Released, lastPhaseTransitionTime: '2026-01-02T00:00:00Z'},
			spec: {persistentVolumeReclaimPolicy: Delete, csi: {driver: volumes.xebec.io, volumeHandle: v@a}, claimRef: {namespace: ns, name: c, uid: old}}}`
		tiny = "spec: {resources: {requests: {storage: 1Mi}}}"
	)
	for _, test := range []struct{ name, claim, volume, want string }{
		{"a kept volume", "", "", "Bound"},
		{"no annotation", "metadata: {annotations: null}", "", "an earlier claim of this name"},
		{"another UID", "", "spec: {claimRef: {uid: other}}", "does not belong"},
		{"another name", "metadata: {name: other}", "", "does not belong"},
		{"another namespace", "metadata: {namespace: other}", "", "does not belong"},
		{"what a move has left", "", "metadata: {name: released-old}", "does not belong"},
		{"not yet released", "", "status: {phase: Bound}", "to be released"},
		{"terminating", "", deleting, "being deleted"},
		{"another class", inClassK, "", "storageClassName does not match"},
		{"a smaller request", tiny, "", "it has 2Gi"},
		{"a request that was rounded up", tiny, "spec: {capacity: {storage: 16Mi}}", "Bound"},
		{"a later namespace", "", "status: {lastPhaseTransitionTime: '2026-01-01T00:00:00Z'}", "an administrator"},
		{"cleared by an administrator", "", "spec: {claimRef: {uid: ''}}, status: {lastPhaseTransitionTime: null}", "Bound"},
		{"another driver deletes it", "", "spec: {csi: {driver: other}}", "is deleting it"},
		{"another driver retains it", "", "spec: {csi: {driver: other}, persistentVolumeReclaimPolicy: Retain}", "Bound"},
	} {
		plan := planClaim(claimState{
			claim:     parse[corev1.PersistentVolumeClaim](t, aClaim, restoring, "{"+test.claim+"}"),
			named:     parse[corev1.PersistentVolume](t, aVolume, kept, "{"+test.volume+"}"),
			namespace: parse[corev1.Namespace](t, "metadata: {creationTimestamp: '2026-01-01T00:00:00Z'}"),
		})
		if got := string(plan.phase) + " " + plan.event.message; !strings.Contains(got, test.want) || (plan.volume != nil) != (test.want == "Bound") {
			t.Errorf("%s: got %q, want %q", test.name, got, test.want)
		}
	}
}
