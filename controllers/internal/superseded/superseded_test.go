package superseded

import (
	"context"
	"errors"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestOnlyAWriteSupersedes(t *testing.T) {
	at := func(version string) *corev1.Pod {
		return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "a", ResourceVersion: version}}
	}
	for name, c := range map[string]struct {
		response *corev1.Pod
		err      error
		want     bool
	}{
		"written":  {response: at("2"), want: true},
		"no-op":    {response: at("1")}, // no event will follow
		"conflict": {err: apierrors.NewConflict(corev1.Resource("pods"), "a", errors.New("the object has been modified")), want: true},
		"denied":   {err: apierrors.NewConflict(corev1.Resource("pods"), "a", errors.New("a webhook says no"))},
		"failed":   {err: errors.New("timeout")},
	} {
		var v Versions
		update := Track(&v, func(context.Context, *corev1.Pod, metav1.UpdateOptions) (*corev1.Pod, error) {
			return c.response, c.err
		})
		if _, err := update(t.Context(), at("1"), metav1.UpdateOptions{}); err != c.err {
			t.Errorf("%s: got error %v", name, err)
		}
		if got := v.Has(at("1")); got != c.want {
			t.Errorf("%s: superseded is %v", name, got)
		}
		if v.Has(at("2")) || v.Has(at("1")) {
			t.Errorf("%s: still remembered after the update has arrived", name)
		}
	}
}
