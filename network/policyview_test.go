package network

import (
	"net/netip"
	"testing"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/xebec-io/xebec/internal/testing/waittest"
)

func TestPoliciesUseTheNewerLabelsOfAnAdmittedPod(t *testing.T) {
	pod := func(version string) *corev1.Pod {
		return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "n", Name: "p", ResourceVersion: version, Labels: map[string]string{"at": version}}}
	}
	v, err := startPolicyView(t.Context(), fake.NewClientset(pod("9"), &networkingv1.NetworkPolicy{ObjectMeta: pod("1").ObjectMeta}))
	if err != nil {
		t.Fatal(err)
	}
	defer v.stop()
	waittest.UntilTrue(t, "the caches are filled", func() bool { ready, _ := v.ready(); return ready })
	for admitted, want := range map[string]string{"8": "9", "10": "10", "": "9"} {
		c, _ := v.cluster("", map[netip.Addr]admission{netip.MustParseAddr("10.0.0.2"): {pod: pod(admitted)}})
		if got := c.Pods[0].Labels["at"]; got != want {
			t.Errorf("admitted at version %q: got the labels of %s, want %s", admitted, got, want)
		}
	}
}
