package undo

import (
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/xebec-io/xebec/internal/apis/historyapi"
)

func TestEarlierReclaimPolicyDeletesNoData(t *testing.T) {
	volume := func(policy, phase string) *unstructured.Unstructured {
		return &unstructured.Unstructured{Object: map[string]any{
			"apiVersion": "v1", "kind": "PersistentVolume", "metadata": map[string]any{"name": "data", "uid": "1"},
			"spec": map[string]any{"persistentVolumeReclaimPolicy": policy}, "status": map[string]any{"phase": phase},
		}}
	}
	target := historyapi.Object{Kind: "PersistentVolume", Resource: volumes, Name: "data"}
	for phase, want := range map[string]Action{"Bound": Update, "Released": Skip, "Failed": Skip} {
		state := historyapi.State{Object: target, Then: volume("Delete", "Bound"), Now: volume("Retain", phase)}
		if steps, _ := plan(situation{target: target, owners: owners{}, states: []historyapi.State{state}}); len(steps) != 1 || steps[0].Action != want {
			t.Errorf("%s: got %+v, want %s", phase, steps, want)
		}
	}
}
