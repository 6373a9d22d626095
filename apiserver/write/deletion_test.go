package write

import (
	"slices"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver/registry"
)

func TestFinalizersOfADeletion(t *testing.T) {
	const (
		orphan     = metav1.FinalizerOrphanDependents
		foreground = metav1.FinalizerDeleteDependents
	)
	policy := func(p metav1.DeletionPropagation) *metav1.DeleteOptions {
		return &metav1.DeleteOptions{PropagationPolicy: &p}
	}
	plain, old := &registry.Resource{}, &registry.Resource{LeavesDependents: true}
	for _, tc := range []struct {
		name    string
		kind    *registry.Resource
		present []string
		options *metav1.DeleteOptions
		want    []string
	}{
		{"no wish", plain, []string{"mine"}, &metav1.DeleteOptions{}, []string{"mine"}},
		{"no wish, a kind that leaves dependents", old, []string{"mine"}, &metav1.DeleteOptions{}, []string{"mine", orphan}},
		{"no wish after one", old, []string{foreground}, &metav1.DeleteOptions{}, []string{foreground}},
		{"background", old, []string{"mine"}, policy(metav1.DeletePropagationBackground), []string{"mine"}},
		{"foreground", plain, []string{"mine"}, policy(metav1.DeletePropagationForeground), []string{"mine", foreground}},
		{"another wish", plain, []string{foreground, "mine"}, policy(metav1.DeletePropagationOrphan), []string{"mine", orphan}},
		{"the old form", plain, nil, &metav1.DeleteOptions{OrphanDependents: new(true)}, []string{orphan}}, //lint:ignore SA1019 old clients still send this field
	} {
		if got := finalizers(tc.kind, tc.present, tc.options); !slices.Equal(got, tc.want) {
			t.Errorf("%s: got %q, want %q", tc.name, got, tc.want)
		}
	}
}
