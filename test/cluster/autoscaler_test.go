package cluster

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

const autoscalersPath = "/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers"

// adapter answers the controllers' requests to the metrics APIs, and passes on the others.
type adapter struct {
	next http.RoundTripper

	mu     sync.Mutex
	values map[string]func() string // the items of the response, by the path below /apis/
}

func (a *adapter) set(path string, items func() string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.values[path] = items
}

func (a *adapter) RoundTrip(r *http.Request) (*http.Response, error) {
	if !strings.Contains(r.URL.Path, "metrics.k8s.io/") {
		return a.next.RoundTrip(r)
	}
	a.mu.Lock()
	items := a.values[strings.TrimPrefix(r.URL.Path, "/apis/")]
	a.mu.Unlock()
	w := httptest.NewRecorder()
	if items == nil {
		w.WriteHeader(http.StatusNotFound)
	} else {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"items": [%s]}`, items())
	}
	return w.Result(), nil
}

// autoscaled runs test with a Deployment web of two pods that have been ready for a while.
func autoscaled(t *testing.T, test func(*cluster, *adapter)) {
	bubbletest.Run(t, func(t *testing.T) {
		c := startAPI(t)
		c.master = c.newMaster("test", patientElection, t.Output())
		a := &adapter{next: c.master.next, values: map[string]func() string{}}
		c.master.next = a
		c.master.start()
		c.node("n", "8")
		c.create(deploymentsPath, strings.Replace(workload("web", "replicas: 2,", ""), "image: i", "image: i, resources: {requests: {memory: 100Mi}}", 1))
		time.Sleep(10 * time.Second)
		test(c, a)
		c.master.stop() // while the adapter can still list pods
	})
}

func (c *cluster) autoscale(name, spec string) {
	c.t.Helper()
	c.create(autoscalersPath, fmt.Sprintf("metadata: {name: %s}\nspec: {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}, maxReplicas: 9, %s}", name, spec))
}

// after waits, and then checks the replicas of web and that the status of its autoscaler has a text.
func (c *cluster) after(d time.Duration, replicas, status string) {
	c.t.Helper()
	time.Sleep(d)
	c.expect(deploymentsPath+"/web", "spec.replicas", replicas)
	if got := c.field(autoscalersPath+"/web", "status"); !strings.Contains(got, status) {
		c.t.Errorf("the status lacks %q: %s", status, got)
	}
}

// perPod returns items that share a total among the pods. format takes the name and the share.
func (c *cluster) perPod(format string, total int) func() string {
	return func() string {
		names := c.names(podsPath)
		for i := range names {
			names[i] = fmt.Sprintf(format, names[i], total/len(names))
		}
		return strings.Join(names, ",")
	}
}

func value(v string) func() string { return func() string { return `{"value": "` + v + `"}` } }

const (
	usagePath    = "metrics.k8s.io/v1beta1/namespaces/default/pods"
	usageItem    = `{"metadata": {"name": %q}, "containers": [{"name": "c", "usage": {"memory": "%dMi"}}]}`
	memoryMetric = "{type: Resource, resource: {name: memory, target: {type: Utilization, averageUtilization: 50}}}"
	queuePath    = "external.metrics.k8s.io/v1beta1/namespaces/default/queue"
	queueMetric  = "{type: External, external: {metric: {name: queue}, target: {type: AverageValue, averageValue: 10}}}"
	quickDown    = "behavior: {scaleDown: {stabilizationWindowSeconds: 30}}"
)

func TestAutoscalerFollowsUsage(t *testing.T) {
	autoscaled(t, func(c *cluster, a *adapter) {
		c.autoscale("web", "metrics: ["+memoryMetric+"], "+quickDown)
		c.after(time.Minute, "2", "needs the add-on resource-metrics")
		if !c.hasEvent("FailedGetResourceMetric") {
			t.Error("no event tells of the missing metrics")
		}
		a.set(usagePath, c.perPod(usageItem, 50))
		c.after(20*time.Second, "2", "ScaleDownStabilized") // the outage has not used up the window
		c.after(15*time.Second, "1", "ValidMetricFound")

		a.set(usagePath, c.perPod(usageItem, 200))
		c.after(3*time.Second, "4", "desiredReplicas:4")
		a.set(usagePath, c.perPod(usageItem, 2000))
		c.after(time.Minute, "9", "TooManyReplicas")

		c.patch(deploymentsPath+"/web", `{"spec": {"replicas": 0}}`)
		c.after(time.Minute, "0", "ScalingDisabled")
	})
}

// A sample averages over the past, so after a scale-down it still shows each pod's smaller share.
func TestAutoscalerDoesNotScaleDownTwiceOnOneSample(t *testing.T) {
	autoscaled(t, func(c *cluster, a *adapter) {
		c.patch(deploymentsPath+"/web", `{"spec": {"replicas": 8}}`)
		time.Sleep(10 * time.Second)
		a.set(usagePath, func() string { return c.perPod(usageItem, 25*len(c.names(podsPath)))() })
		c.autoscale("web", "metrics: ["+memoryMetric+"], behavior: {scaleDown: {stabilizationWindowSeconds: 0}}")
		c.after(9*time.Second, "4", "ValidMetricFound")
		a.set(usagePath, c.perPod(usageItem, 300))
		c.after(3*time.Second, "6", "ValidMetricFound") // a scale-up does not wait
	})
}

func TestAutoscalerWritesChangingMetricsRarely(t *testing.T) {
	autoscaled(t, func(c *cluster, a *adapter) {
		a.set(usagePath, func() string { return c.perPod(usageItem, 94+time.Now().Second()%14)() })
		c.autoscale("web", "metrics: ["+memoryMetric+"]")
		versions := map[string]bool{}
		for range 60 {
			time.Sleep(time.Second)
			versions[c.field(autoscalersPath+"/web", "metadata.resourceVersion")] = true
		}
		if len(versions) < 3 || len(versions) > 5 {
			t.Errorf("%d writes in a minute, want one every 15 s", len(versions))
		}
	})
}

func TestAutoscalerReadsAdapters(t *testing.T) {
	const custom = "custom.metrics.k8s.io/"
	for name, tc := range map[string]struct{ metric, path, item string }{
		"container": {"{type: ContainerResource, containerResource: {name: memory, container: c, target: {type: AverageValue, averageValue: 10Mi}}}", usagePath, usageItem},
		"pods": {
			"{type: Pods, pods: {metric: {name: rps}, target: {type: AverageValue, averageValue: 10}}}",
			custom + "v1beta1/namespaces/default/pods/*/rps", `{"describedObject": {"name": %q}, "value": "%d"}`,
		},
		"object": {
			"{type: Object, object: {describedObject: {apiVersion: networking.k8s.io/v1beta1, kind: Ingress, name: in}, metric: {name: rps}, target: {type: AverageValue, averageValue: 10}}}",
			custom + "v1beta2/namespaces/default/ingresses.networking.k8s.io/in/rps", "",
		},
		"namespace": {
			"{type: Object, object: {describedObject: {kind: Namespace, name: other}, metric: {name: rps}, target: {type: AverageValue, averageValue: 10}}}",
			custom + "v1beta2/namespaces/default/metrics/rps", "",
		},
	} {
		t.Run(name, func(t *testing.T) {
			autoscaled(t, func(c *cluster, a *adapter) {
				if a.set(tc.path, value("40")); tc.item != "" {
					a.set(tc.path, c.perPod(tc.item, 40))
				}
				c.autoscale("web", "metrics: ["+tc.metric+"]")
				c.after(time.Second, "4", "SucceededRescale")
			})
		})
	}
}

func TestAutoscalerWithOneFailingMetricOnlyScalesUp(t *testing.T) {
	autoscaled(t, func(c *cluster, a *adapter) {
		a.set(queuePath, value("1"))
		c.autoscale("web", "metrics: ["+memoryMetric+","+queueMetric+"], "+quickDown)
		c.after(time.Minute, "2", "FailedGetResourceMetric")
		a.set(queuePath, value("30"))
		c.after(6*time.Second, "3", "ValidMetricFound")
	})
}

func TestAutoscalerScalesToZeroAndBack(t *testing.T) {
	autoscaled(t, func(c *cluster, a *adapter) {
		a.set(queuePath, value("0"))
		c.autoscale("web", "minReplicas: 0, metrics: ["+queueMetric+"], "+quickDown)
		time.Sleep(27 * time.Second)
		c.master.injectOnce(http.MethodPut, "horizontalpodautoscalers/web/status", fault{reject: http.StatusInternalServerError})
		c.after(time.Minute, "0", "reason:ScaledToZero")
		c.master.stop()
		c.master.start()
		a.set(queuePath, value("25"))
		c.after(2*time.Minute, "3", "NotScaledToZero")
	})
}

func TestAutoscalerResumesFromZeroAfterLostResponse(t *testing.T) {
	autoscaled(t, func(c *cluster, a *adapter) {
		a.set(queuePath, value("0"))
		c.master.injectOnce(http.MethodPut, "deployments/web/scale", fault{loseResponse: http.StatusGatewayTimeout})
		c.autoscale("web", "minReplicas: 0, metrics: ["+queueMetric+"], "+quickDown)
		c.after(time.Minute, "0", "reason:ScaledToZero")
		a.set(queuePath, value("25"))
		c.after(time.Minute, "3", "NotScaledToZero")
	})
}

func TestAutoscalerReportsBadTargets(t *testing.T) {
	autoscaled(t, func(c *cluster, a *adapter) {
		a.set(queuePath, value("20"))
		c.autoscale("web", "metrics: ["+queueMetric+"]")
		c.autoscale("rival", "metrics: ["+queueMetric+"]")
		time.Sleep(10 * time.Second)
		a.set(queuePath, value("40"))
		c.after(time.Minute, "2", "AmbiguousSelector")

		c.master.inject(func(r *http.Request) (f fault) {
			if r.Method == http.MethodPut && strings.HasSuffix(r.URL.Path, "/scale") {
				f.reject = http.StatusForbidden
			}
			return f
		})
		c.delete(autoscalersPath + "/rival")
		c.after(20*time.Second, "2", "FailedUpdateScale")
		c.master.inject(nil)
		c.after(20*time.Second, "4", "ValidMetricFound")

		c.patch(autoscalersPath+"/web", `{"spec": {"scaleTargetRef": {"kind": "DaemonSet"}}}`)
		c.after(time.Second, "4", "no scale subresource")
		c.patch(autoscalersPath+"/web", `{"spec": {"scaleTargetRef": {"kind": "Deploymint"}}}`)
		c.after(time.Second, "4", `no matches for kind "Deploymint"`)
	})
}
