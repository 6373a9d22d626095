package cluster

import (
	"net/http"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
)

const outOfServiceTaint = `{"spec":{"taints":[{"key":"node.kubernetes.io/out-of-service","effect":"NoExecute"}]}}`

// The out-of-service taint is the operator's statement that a node is off. Only then may its pods
// be replaced without the kubelet's confirmation.
func TestOutOfServiceNodeReleasesItsPods(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		cut := c.node("goes", "4")
		c.create(statefulSetsPath, workload("db", "", ""))
		c.create(podsPath, barePod("a-stuck", "goes", ""))
		time.Sleep(time.Second)
		c.node("stays", "4")
		cut()
		c.delete(podsPath + "/db-0")
		time.Sleep(2 * time.Minute)
		c.expect(podsPath+"/db-0", "spec.nodeName", "goes")

		// A pod that cannot be removed does not hold up the others.
		c.master.inject(func(r *http.Request) (f fault) {
			if strings.Contains(r.URL.Path, "a-stuck") {
				f.reject = http.StatusForbidden
			}
			return f
		})
		c.delete(podsPath + "/a-stuck")
		c.stopContainers(func(p *corev1.Pod) bool { return p.Spec.NodeName == "goes" })
		c.patch(nodesPath+"/goes", outOfServiceTaint)
		time.Sleep(25 * time.Second)
		c.expect(podsPath+"/db-0", "spec.nodeName", "stays")
	})
}
