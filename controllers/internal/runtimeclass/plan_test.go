package runtimeclass

import (
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func TestLabelChanges(t *testing.T) {
	for want, handlers := range map[string][]corev1.NodeRuntimeHandler{
		"map[]":                            nil,
		"map[runtime.xebec.io/crun:<nil>]": {{Name: "runc"}, {Name: "invented"}},
		"map[runtime.xebec.io/kata:true]":  {{Name: "crun"}, {Name: "kata"}},
	} {
		node := &corev1.Node{Status: corev1.NodeStatus{RuntimeHandlers: handlers}}
		node.Labels = map[string]string{"runtime.xebec.io/crun": "true"}
		if got := fmt.Sprint(labelChanges(node)); got != want {
			t.Errorf("with %v: got %s, want %s", handlers, got, want)
		}
	}
}
