package cluster

import (
	"net/http"
	"testing"
	"time"
)

// A pod creation whose outcome is unknown neither stalls its workload nor is repeated blindly.
func TestPodCreationWithUnknownOutcome(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		for name, f := range map[string]fault{
			"timeout-before": {reject: http.StatusGatewayTimeout},
			"timeout-after":  {loseResponse: http.StatusGatewayTimeout},
			"reset-after":    {loseResponse: reset},
			"retried-after":  {loseResponse: http.StatusServiceUnavailable},
		} {
			resume := c.master.stall("pods")
			c.master.injectOnce(http.MethodPost, "/pods", f)
			c.create(appsPath+"/replicasets", workload(name, "replicas: 1,", ""))
			time.Sleep(20 * time.Second)
			if n := len(c.pods(name)); n != 1 {
				t.Errorf("%s: %d pods, want 1", name, n)
			}
			resume()
		}
	})
}

// The informer never sees a pod that is created and deleted between two lists.
func TestPodThatTheCacheNeverShows(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		resume := c.master.stall("pods")
		c.create(statefulSetsPath, workload("db", "", ""))
		c.holds(podsPath, "db-0")
		c.delete(podsPath + "/db-0")
		c.master.breakWatches("pods", true)
		resume()
		c.holds(podsPath, "db-0")
	})
}
