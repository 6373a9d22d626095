package federation

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"

	"github.com/xebec-io/xebec/internal/testing/memorytest"
	"github.com/xebec-io/xebec/internal/wait"
)

var (
	benchMembers = flag.Int("federation.members", 10, "members in the benchmark")
	benchObjects = flag.Int("federation.objects", 1000, "objects in the benchmark; every tenth is a Deployment")
)

// BenchmarkPropagation measures the time from the start of a write on the hub until the last member's
// watch has shown it, one change at a time. The agents are processes and use TLS. The clusters share
// the benchmark's process, and their stores are in memory.
func BenchmarkPropagation(b *testing.B) {
	b.Setenv("NO_PROXY", "*")
	w := newWorld(b)
	hubAddress, _ := w.hub.serve()
	var agents []int
	for i := range *benchMembers {
		m := w.newCluster(fmt.Sprint("m", i))
		m.addNode("node-2", "64")
		_, kubeconfig := m.serve()
		w.members, agents = append(w.members, m), append(agents, w.joinProcess(m.name, kubeconfig, hubAddress))
	}
	var configMaps []string
	for i := range *benchObjects {
		if name := fmt.Sprint("o", i); i%10 == 9 {
			w.hub.apply(deployment(name, 1))
		} else {
			w.hub.apply(configMap(name, "initial"))
			configMaps = append(configMaps, name)
		}
	}
	start := time.Now()
	w.hub.apply(placement("all", ""))
	w.must(wait.Until(b.Context(), 20*time.Minute, func(context.Context) error { return matches(w.hub.read("Placement/all", ready), "^"+allReady) }))
	placing := time.Since(start)

	var watches []watch.Interface
	for _, m := range w.members {
		client := m.core.CoreV1().ConfigMaps("shop")
		list, err := client.List(b.Context(), metav1.ListOptions{Limit: 1})
		w.must(err)
		events, err := client.Watch(b.Context(), metav1.ListOptions{ResourceVersion: list.ResourceVersion})
		w.must(err)
		defer events.Stop()
		watches = append(watches, events)
	}
	var times []time.Duration
	for b.Loop() {
		value, start := strconv.Itoa(len(times)), time.Now()
		w.hub.apply(configMap(configMaps[len(times)*7%len(configMaps)], value))
		for _, events := range watches {
			for arrived := false; !arrived; {
				select {
				case e := <-events.ResultChan():
					c, ok := e.Object.(*corev1.ConfigMap)
					if !ok {
						b.Fatalf("a watch has ended: %v", e)
					}
					arrived = c.Data["key"] == value
				case <-time.After(time.Minute):
					b.Fatal("a change has not arrived")
				}
			}
		}
		times = append(times, time.Since(start))
	}
	slices.Sort(times)
	b.ReportMetric(times[len(times)/2].Seconds()*1000, "p50-ms")
	b.ReportMetric(times[len(times)*99/100].Seconds()*1000, "p99-ms")
	b.ReportMetric(placing.Seconds(), "first-placement-s")
	var most float64
	for _, pid := range agents {
		most = max(most, memorytest.Of(b, pid).Private)
	}
	b.ReportMetric(most, "agent-MB-private")
}
