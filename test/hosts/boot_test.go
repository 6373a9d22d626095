package hosts

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/test/internal/hosttest"
)

// BenchmarkBoot cuts the power of a cluster's only host, and measures the time from the start of its
// services until the pods of all default add-ons are ready again, with an empty page cache.
func BenchmarkBoot(b *testing.B) {
	h := hosttest.NewSite(b).AddHost()
	h.Run("xebec init")
	// curl polls, because kubectl would read the program into the page cache, and take a core.
	h.Run(`for part in certificate-authority client-certificate client-key; do
		awk "/$part-data/ {print \$2}" /var/lib/xebec/admin.conf | base64 -d >/var/lib/$part; done`)
	list := "cd /var/lib; curl -fsS -m 5 --noproxy '*' --cacert certificate-authority --cert client-certificate --key client-key https://" +
		h.Address.String() + ":6443/api/v1/pods"
	awaitPods := func(since time.Time) {
		h.Eventually("the pods are ready", func() error {
			out, err := h.Try(list)
			var pods corev1.PodList
			if err != nil || json.Unmarshal([]byte(out), &pods) != nil || len(pods.Items) == 0 {
				return fmt.Errorf("no pods: %v", err)
			}
			for _, pod := range pods.Items {
				pending := func(s corev1.ContainerStatus) bool {
					return !s.Ready || s.State.Running == nil || s.State.Running.StartedAt.Time.Before(since)
				}
				if all := pod.Status.ContainerStatuses; len(all) == 0 || slices.ContainsFunc(all, pending) {
					return fmt.Errorf("%s is not ready", pod.Name)
				}
			}
			return nil
		})
	}
	awaitPods(time.Time{})
	var times []time.Duration
	for b.Loop() {
		h.PowerOff()
		h.PowerOn()
		syscall.Sync()
		h.Must(os.WriteFile("/proc/sys/vm/drop_caches", []byte("3"), 0))
		begin := time.Now()
		h.Run("xebec start")
		awaitPods(begin)
		times = append(times, time.Since(begin))
	}
	b.Log(times)
	slices.Sort(times)
	b.ReportMetric(times[len(times)/2].Seconds(), "median-s")
}
