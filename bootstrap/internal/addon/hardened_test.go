package addon

import (
	"net/netip"
	"slices"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/internal/dualstack"
)

// The example is admitted, and every add-on on the pod network has a policy.
func TestHardenedProfile(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	api := apitest.Start(t, func(c *apiserver.Config) { c.Plugins = c.Plugins.Restricted() })
	c := phase.Cluster{ServiceRanges: dualstack.Ranges{netip.MustParsePrefix("10.96.0.0/16")}, Domain: phase.DefaultDomain, Hardened: true}
	must(Install(t.Context(), api.HTTP(t), c, 0, For(c)[0], Example))

	hello, err := api.AppsV1().Deployments("default").Get(t.Context(), "hello", metav1.GetOptions{})
	must(err)
	_, err = api.CoreV1().Pods("default").Create(t.Context(), &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "hello"}, Spec: hello.Spec.Template.Spec}, metav1.CreateOptions{})
	must(err)

	policies, err := api.NetworkingV1().NetworkPolicies("kube-system").List(t.Context(), metav1.ListOptions{})
	must(err)
	for _, a := range slices.DeleteFunc(Standard(), func(a Addon) bool { return a == LoadBalancer || a == GatewayAPI }) {
		objects, err := a.Objects(c, 1)
		must(err)
		for _, o := range objects {
			if !isWorkload(o) {
				continue
			}
			var w appsv1.Deployment // A DaemonSet has its template in the same place.
			must(runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, &w))
			covered := w.Spec.Template.Spec.HostNetwork
			for _, p := range policies.Items {
				covered = covered || labels.SelectorFromSet(p.Spec.PodSelector.MatchLabels).Matches(labels.Set(w.Spec.Template.Labels))
			}
			if !covered {
				t.Errorf("no network policy selects the pods of %s", w.Name)
			}
		}
	}
}
