package dashboard

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/internal/kube/hollow"
	"github.com/xebec-io/xebec/test/internal/uptest"
)

var pods = flag.Int("dashboard.pods", 0, "pods in the benchmark, which needs Node.js and Chromium; 0 skips it")

const (
	podsPerNode      = 300
	changesPerSecond = 200
)

// BenchmarkPodList opens the list of all pods in Chromium while they change. e2e/benchmark.ts says
// what each figure measures.
func BenchmarkPodList(b *testing.B) {
	if *pods == 0 {
		b.Skip("needs Node.js and Chromium: run make bench-dashboard")
	}
	c := uptest.Start(b, "--masters", "1", "--nodes", "1", "--disable", "dns,volumes,snapshots,gateway-api,ingress,resource-metrics,metrics,logs")
	nodes := (*pods + podsPerNode - 1) / podsPerNode
	startHollowNodes(c, nodes)
	createPods(c, nodes)

	ctx, stop := context.WithCancel(b.Context())
	var changing sync.WaitGroup
	var changes atomic.Int64
	limiter := rate.NewLimiter(changesPerSecond, changesPerSecond/10)
	for range 16 {
		changing.Go(func() { changePods(ctx, c, limiter, &changes) })
	}
	defer changing.Wait()
	defer stop()
	start := time.Now()
	results := filepath.Join(b.TempDir(), "results.json")
	playwright(c, "benchmark", "XEBEC_DASHBOARD_KUBECONFIG="+c.Kubeconfig, "XEBEC_PODS="+fmt.Sprint(*pods), "XEBEC_RESULTS="+results)
	b.ReportMetric(float64(changes.Load())/time.Since(start).Seconds(), "changes/s")

	var figures map[string]float64
	text, err := os.ReadFile(results)
	if err != nil || json.Unmarshal(text, &figures) != nil {
		b.Fatalf("read the results %q: %v", text, err)
	}
	for unit, figure := range figures {
		b.ReportMetric(figure, unit)
	}
	b.ReportMetric(0, "ns/op")
}

func startHollowNodes(c *uptest.Cluster, nodes int) {
	simulator := exec.Command(c.Xebec, "hollow", "--kubeconfig", c.Kubeconfig, "--taint=false", "--nodes", fmt.Sprint(nodes), "--max-pods", fmt.Sprint(podsPerNode))
	simulator.Stderr = os.Stderr
	if err := simulator.Start(); err != nil {
		c.Fatal(err)
	}
	c.Cleanup(func() {
		_ = simulator.Process.Kill() // The cluster is deleted anyway.
		_ = simulator.Wait()
	})
}

func podName(i int) string { return fmt.Sprintf("web-%05d", i) }

// createPods binds the pods itself, and waits until all run.
func createPods(c *uptest.Cluster, nodes int) {
	var list *corev1.NodeList
	c.Eventually("the hollow nodes register", func() (err error) {
		list, err = c.API.CoreV1().Nodes().List(c.Context(), metav1.ListOptions{LabelSelector: hollow.Label})
		if err == nil && len(list.Items) < nodes {
			err = fmt.Errorf("%d of %d", len(list.Items), nodes)
		}
		return err
	})
	start := time.Now()
	var group errgroup.Group
	group.SetLimit(64)
	for i := range *pods {
		group.Go(func() error {
			_, err := c.API.CoreV1().Pods("default").Create(c.Context(), &corev1.Pod{
				ObjectMeta: metav1.ObjectMeta{Name: podName(i), Labels: map[string]string{"app": fmt.Sprint("web-", i%100)}},
				Spec: corev1.PodSpec{
					NodeName: list.Items[i%nodes].Name, AutomountServiceAccountToken: new(false),
					Containers: []corev1.Container{{Name: "web", Image: "dashboard.test/web:1"}},
				},
			}, metav1.CreateOptions{})
			return err
		})
	}
	if err := group.Wait(); err != nil {
		c.Fatal(err)
	}
	c.Eventually("the pods run", func() error {
		waiting, err := c.API.CoreV1().Pods("default").List(c.Context(), metav1.ListOptions{FieldSelector: "status.phase!=Running", Limit: 1})
		if err == nil && len(waiting.Items) > 0 {
			err = fmt.Errorf("%s does not", waiting.Items[0].Name)
		}
		return err
	})
	c.Logf("%d pods run after %v", *pods, time.Since(start).Round(time.Second))
}

// changePods raises the restart counts of the first pods, so that every window that the browser
// receives differs from the one before: the worst case for its traffic.
func changePods(ctx context.Context, c *uptest.Cluster, limiter *rate.Limiter, changes *atomic.Int64) {
	for limiter.Wait(ctx) == nil {
		n := int(changes.Add(1))
		patch := fmt.Appendf(nil, `[{"op": "replace", "path": "/status/containerStatuses/0/restartCount", "value": %d}]`, n)
		_, err := c.API.CoreV1().Pods("default").Patch(ctx, podName(n*37%min(*pods, 500)), types.JSONPatchType, patch, metav1.PatchOptions{}, "status")
		if err != nil && ctx.Err() == nil {
			c.Errorf("change a pod: %v", err)
			return
		}
	}
}
