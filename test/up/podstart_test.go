package up

import (
	"fmt"
	"slices"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/test/internal/uptest"
)

// BenchmarkPodStart measures the time from scaling a Deployment to 100 replicas until all are ready,
// on two nodes that have the image.
func BenchmarkPodStart(b *testing.B) {
	c := &cluster{uptest.Start(b, "--masters=1", "--nodes=2")}
	c.ImportImage("up.test/sleep:1", []string{"/bin/sleep"}, nil)
	c.Kubectl("apply", "-f", "testdata/sleepers.yaml")
	c.scaleSleepers(2)
	var seconds []float64
	for b.Loop() {
		c.scaleSleepers(0)
		c.Eventually("the pods are gone", func() error {
			pods, err := c.API.CoreV1().Pods("default").List(b.Context(), metav1.ListOptions{Limit: 1})
			if err == nil && len(pods.Items) > 0 {
				err = fmt.Errorf("%s is left", pods.Items[0].Name)
			}
			return err
		})
		start := time.Now()
		c.scaleSleepers(100)
		seconds = append(seconds, time.Since(start).Seconds())
	}
	slices.Sort(seconds)
	b.ReportMetric(0, "ns/op") // It would include the deletions.
	b.ReportMetric(seconds[0], "min-s")
	b.ReportMetric(seconds[len(seconds)/2], "median-s")
	b.ReportMetric(seconds[len(seconds)-1], "max-s")
}

// scaleSleepers returns when that many replicas are ready.
func (c *cluster) scaleSleepers(replicas int32) {
	deployments := c.API.AppsV1().Deployments("default")
	patch := fmt.Appendf(nil, `{"spec":{"replicas":%d}}`, replicas)
	_, err := deployments.Patch(c.Context(), "sleepers", types.MergePatchType, patch, metav1.PatchOptions{})
	c.must(err)
	c.Eventually("the replicas are ready", func() error {
		d, err := deployments.Get(c.Context(), "sleepers", metav1.GetOptions{})
		if err == nil && d.Status.ReadyReplicas != replicas {
			err = fmt.Errorf("%d of %d are", d.Status.ReadyReplicas, replicas)
		}
		return err
	})
}
