package metrics

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/testing/memorytest"
)

const (
	benchTargets    = 50
	seriesPerTarget = 1000
	measureTime     = 45 * time.Second // three scrapes
)

// BenchmarkHistory measures the replicas of a default cluster: idle, and with 50,000 more series.
// Memory is anonymous memory, since the pages of the program are shared with other processes.
func BenchmarkHistory(b *testing.B) {
	c := start(b)
	c.await(`count(up{job=~"apiserver|kubelet"} == 1) == 11`)
	memory, cpu := c.measure()
	b.ReportMetric(float64(must(c.client.Query(b.Context(), "", "max(xebec_metrics_series)", time.Time{}))[0].Value), "idle-series")
	b.ReportMetric(memory[0]+memory[1], "idle-MB-both-replicas")
	b.ReportMetric(max(cpu[0], cpu[1]), "idle-%CPU-per-replica")

	c.addTargets()
	memory, cpu = c.measure()
	b.ReportMetric(max(memory[0], memory[1]), "50k-MB-per-replica")
	b.ReportMetric(max(cpu[0], cpu[1]), "50k-%CPU-per-replica")
	b.ReportMetric(0, "ns/op")
}

// addTargets creates pods that no node runs, and whose address is a server in this process. It waits
// until all are scraped.
func (c *cluster) addTargets() {
	host, port, _ := net.SplitHostPort(c.serve(func(to http.ResponseWriter, _ *http.Request) {
		w, now := bufio.NewWriter(to), time.Now().Unix()%100000
		for i := range int64(seriesPerTarget) {
			fmt.Fprintf(w, "app_handler%d_requests_total{method=\"GET\",route=\"/api/v1/items/%d\",code=\"%d\"} %d\n", i%20, i/20, 200+i%5, now*i/7)
		}
		w.Flush()
	}))
	pods := c.API.CoreV1().Pods("default")
	for i := range benchTargets {
		p := must(pods.Create(c.Context(), &corev1.Pod{
			ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint("app-6d4b75cb6d-", i), Annotations: map[string]string{"prometheus.io/scrape": "true", "prometheus.io/port": port}},
			Spec:       corev1.PodSpec{SchedulerName: "none", Containers: []corev1.Container{{Name: "app", Image: "none"}}},
		}, metav1.CreateOptions{}))
		p.Status = corev1.PodStatus{Phase: corev1.PodRunning, PodIP: host}
		must(pods.UpdateStatus(c.Context(), p, metav1.UpdateOptions{}))
	}
	c.await(fmt.Sprintf(`sum(scrape_samples_scraped{namespace="default"}) == %d`, benchTargets*seriesPerTarget))
}

// measure returns each replica's share of a core in percent during measureTime, and then its MB.
func (c *cluster) measure() (memory, cpu []float64) {
	replicas := c.processes()
	for _, dir := range replicas {
		cpu = append(cpu, cpuSeconds(dir))
	}
	time.Sleep(measureTime)
	for i, dir := range replicas {
		cpu[i] = 100 * (cpuSeconds(dir) - cpu[i]) / measureTime.Seconds()
	}
	return c.megabytes(), cpu
}

// processes returns the replicas' directories in /proc.
func (c *cluster) processes() (replicas []string) {
	for _, dir := range must(filepath.Glob("/proc/[0-9]*")) {
		command, _ := os.ReadFile(dir + "/cmdline")
		cgroups, _ := os.ReadFile(dir + "/cgroup")
		if strings.HasSuffix(string(command), "xebec\x00metrics\x00") && strings.Contains(string(cgroups), "/"+c.Name+"/") {
			replicas = append(replicas, dir)
		}
	}
	if len(replicas) != 2 {
		c.Fatalf("the replicas are %v", replicas)
	}
	return replicas
}

func (c *cluster) megabytes() (memory []float64) {
	for _, dir := range c.processes() {
		memory = append(memory, memorytest.Of(c.TB, must(strconv.Atoi(filepath.Base(dir)))).Private)
	}
	return memory
}

func cpuSeconds(process string) float64 {
	fields := strings.Fields(string(must(os.ReadFile(process + "/stat"))))
	return (must(strconv.ParseFloat(fields[13], 64)) + must(strconv.ParseFloat(fields[14], 64))) / 100
}
