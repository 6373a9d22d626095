package admin

import (
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/kubelet"
)

func TestProblems(t *testing.T) {
	type reports = []*clusterapi.Report
	type conditions = []corev1.NodeCondition
	fine, waiting := &clusterapi.Report{Leader: 1}, &clusterapi.Report{NotReady: "no leader"}
	alarmed := &clusterapi.Report{Leader: 1, Alarms: []clusterapi.Alarm{{Kind: "NOSPACE", Member: 2}}}
	ready, silent := conditions{{Type: corev1.NodeReady, Status: "True"}}, conditions{{Type: corev1.NodeReady, Status: "Unknown"}}
	failing := func(message string) conditions {
		return conditions{ready[0], {Type: kubelet.ComponentsHealthy, Status: "False", Message: message}}
	}
	for _, c := range []struct {
		masters reports    // a, b, c
		node    conditions // c
		want    string     // in the only problem
	}{
		{reports{fine, fine, fine}, ready, ""},
		{reports{{Leader: 1, Components: []component.Status{{Name: "scheduler", Failures: 1}}}}, ready, ""},
		{reports{fine, fine, nil}, silent, "`xebec remove c`"},
		{reports{waiting, nil, nil}, silent, "(b, c) or, if they are lost for good, `xebec recover`"},
		{reports{waiting, waiting, waiting}, ready, "no leader"},
		{reports{fine, fine, waiting}, ready, "Master c is not ready"},
		{reports{alarmed, alarmed}, ready, "NOSPACE for b"},
		{reports{{Leader: 1, BacksUp: true, Backup: "archiving fails: gone"}}, ready, "Backups fail"},
		{reports{fine, {Leader: 1, BacksUp: true}}, ready, "leader a has no --backup"},
		{reports{{Leader: 1, Components: []component.Status{{Name: "disk", Problem: "/ is full"}}}}, ready, "master a, the disk / is full"},
		{reports{fine}, silent, "Node c is unreachable: run `xebec start`"},
		{reports{fine}, nil, "Node c is not ready"},
		{reports{fine}, failing("proxy: running; disk: /var is full"), "node c, the disk /var is full"},
		{reports{fine}, failing("certificates: expired"), "certificates: expired"},
	} {
		var h health
		for i, r := range c.masters {
			h.Masters = append(h.Masters, clusterapi.Master{ID: uint64(i + 1), Name: "abc"[i : i+1], Report: r})
		}
		node := &corev1.Node{Status: corev1.NodeStatus{Conditions: c.node}}
		node.Name = "c"
		h.checkMasters()
		h.checkNode(node)
		if !slices.EqualFunc(h.Problems, slices.Collect(strings.Lines(c.want)), strings.Contains) {
			t.Errorf("got %q, want %q", h.Problems, c.want)
		}
	}
}

func TestNodeWaitsForItsCloud(t *testing.T) {
	var h health
	h.checkNode(&corev1.Node{
		Spec:   corev1.NodeSpec{Taints: []corev1.Taint{{Key: "node.cloudprovider.kubernetes.io/uninitialized"}}},
		Status: corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: "True"}}},
	})
	if len(h.Problems) != 1 || !strings.Contains(h.Problems[0], "cloud controller manager") {
		t.Errorf("got %q", h.Problems)
	}
}
