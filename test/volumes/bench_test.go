package volumes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"
	watchtools "k8s.io/client-go/tools/watch"

	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/internal/testing/memorytest"
	"github.com/xebec-io/xebec/test/internal/uptest"
)

const (
	burst = 100
	// idleTime lets the driver's garbage collector and the Go runtime return unused memory.
	idleTime = 30 * time.Second
)

// BenchmarkVolumes measures each built-in class. The default -benchtime=1s gives too few samples
// for a p99: `make bench-volumes` takes 100 pods, and three bursts.
func BenchmarkVolumes(b *testing.B) {
	c := start(b)
	b.Run("idle", func(b *testing.B) { c.in(b).measureIdleDriver(b) })
	for _, class := range []string{"local", "local-fixed"} {
		b.Run("start/"+class, func(b *testing.B) { c.in(b).measureStart(b, class) })
		b.Run("burst/"+class, func(b *testing.B) { c.in(b).measureBurst(b, class) })
	}
	b.Run("idle-after-load", func(b *testing.B) { c.in(b).measureIdleDriver(b) })
}

// measureStart reports the time from the creation of a claim and its pod until the pod is Running.
func (c cluster) measureStart(b *testing.B, class string) {
	var times []time.Duration
	for b.Loop() {
		name := fmt.Sprint("start-", len(times))
		pods, err := c.API.CoreV1().Pods("default").Watch(c.Context(), metav1.ListOptions{FieldSelector: "metadata.name=" + name})
		c.must(err)
		started := time.Now()
		c.must(c.createServer(name, class))
		c.until(pods, func(e watch.Event) bool { return e.Object.(*corev1.Pod).Status.Phase == corev1.PodRunning })
		times = append(times, time.Since(started))
		c.deleteAll()
	}
	slices.Sort(times)
	b.ReportMetric(0, "ns/op")
	for _, percent := range []int{50, 99} {
		b.ReportMetric(times[(len(times)*percent+99)/100-1].Seconds()*1000, fmt.Sprintf("p%d-ms", percent))
	}
}

// measureBurst reports the time until 100 claims are bound. They are created at once with their pods,
// so the nodes are busy starting the first pods while the last claims wait.
func (c cluster) measureBurst(b *testing.B, class string) {
	const repeats = 3
	var times []time.Duration
	for range min(b.N, repeats) {
		claims, err := c.API.CoreV1().PersistentVolumeClaims("default").Watch(c.Context(), metav1.ListOptions{})
		c.must(err)
		started := time.Now()
		var creating errgroup.Group
		for i := range burst {
			creating.Go(func() error { return c.createServer(fmt.Sprint("burst-", i), class) })
		}
		c.must(creating.Wait())
		bound := map[string]bool{}
		c.until(claims, func(e watch.Event) bool {
			if claim := e.Object.(*corev1.PersistentVolumeClaim); claim.Status.Phase == corev1.ClaimBound {
				bound[claim.Name] = true
			}
			return len(bound) == burst
		})
		times = append(times, time.Since(started))
		c.deleteAll()
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(slices.Max(times).Seconds(), "s-until-100-bound")
}

// measureIdleDriver reports the private memory of the driver's process on the node where it is largest.
// That is its anonymous memory: the pages of its program are shared with the other add-ons.
func (c cluster) measureIdleDriver(b *testing.B) {
	if b.N == 1 { // a benchmark with more iterations is called again
		time.Sleep(idleTime)
	}
	largest := 0.0
	for _, node := range nodes {
		largest = max(largest, memorytest.Of(b, c.process(node, driverCommand...)).Private)
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(largest, "MB-private")
}

// createServer creates a claim and a pod that keeps running with it.
func (c cluster) createServer(name, class string) error {
	pod := shellPod(name, name, "")
	pod.Spec.Containers[0].Image, pod.Spec.Containers[0].Command = release.Image(), []string{"/xebec", "hello"}
	_, claimErr := c.API.CoreV1().PersistentVolumeClaims("default").Create(c.Context(), newClaim(name, class), metav1.CreateOptions{})
	_, podErr := c.API.CoreV1().Pods("default").Create(c.Context(), pod, metav1.CreateOptions{})
	return errors.Join(claimErr, podErr)
}

func (c cluster) until(w watch.Interface, done func(watch.Event) bool) {
	c.Helper()
	ctx, cancel := context.WithTimeout(c.Context(), uptest.Limit)
	defer cancel()
	_, err := watchtools.UntilWithoutRetry(ctx, w, func(e watch.Event) (bool, error) {
		if e.Type == watch.Error {
			return false, fmt.Errorf("watch: %v", e.Object)
		}
		return done(e), nil
	})
	c.must(err)
}

func (c cluster) deleteAll() {
	c.Helper()
	c.must(c.API.CoreV1().Pods("default").DeleteCollection(c.Context(), metav1.DeleteOptions{}, metav1.ListOptions{}))
	c.must(c.API.CoreV1().PersistentVolumeClaims("default").DeleteCollection(c.Context(), metav1.DeleteOptions{}, metav1.ListOptions{}))
	c.Eventually("the volumes are deleted", func() error { return c.onlyVolumesOf(nil) })
}
