package metrics

import (
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/prometheus/common/model"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	. "github.com/xebec-io/xebec/addons/metrics/internal/historytest"

	"github.com/xebec-io/xebec/internal/testing/porttest"
)

const ticks = 40 // one each second

// ticking returns a target that gives each scraper every tick once, with its timestamp, so that all
// store the same samples whenever they scrape.
func ticking(start time.Time, seed int) func(io.Writer, *http.Request) {
	var mu sync.Mutex
	next := map[string]int{}
	return func(w io.Writer, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		// A scraper that finds a series missing marks it as stale, so the last tick is repeated.
		last := min(int(time.Since(start).Seconds()), ticks)
		for tick := min(next[r.UserAgent()], last); tick <= last && time.Now().After(start); tick++ {
			at := start.Add(time.Duration(tick) * time.Second).UnixMilli()
			for i, code := range []string{"200", "404", `5\"0\\0`} {
				fmt.Fprintf(w, "requests_total{code=\"%s\"} %d %d\n", code, tick%(17+seed)*(i+seed+1), at)
				fmt.Fprintf(w, "level{code=\"%s\"} %g %d\n", code, 100*math.Sin(float64(tick*(i+1)+7*seed)/5), at)
			}
			for i, le := range []string{"0.1", "0.5", "2.5", "+Inf"} {
				fmt.Fprintf(w, "latency_bucket{le=%q} %d %d\n", le, tick*(i*i+seed+1), at)
			}
			next[r.UserAgent()] = tick + 1
		}
	}
}

func stockQueries() (queries []string) {
	vectors := []string{"level", `requests_total{code!="404"}`, "level offset 3s", `histogram_quantile(0.9, rate(latency_bucket[10s]))`}
	for _, f := range strings.Fields("rate irate increase resets") {
		vectors = append(vectors, f+"(requests_total[15s])")
	}
	for _, f := range strings.Fields("delta deriv changes avg_over_time min_over_time max_over_time sum_over_time count_over_time stddev_over_time last_over_time") {
		vectors = append(vectors, f+"(level[8s])")
	}
	vectors = append(vectors, "predict_linear(level[10s], 60)", "timestamp(level)")
	for _, v := range vectors {
		for _, outer := range []string{
			"%s", "sum(%s)", "avg by (pod) (%s)", "max without (instance, pod) (%s)", "quantile(0.3, %s)", "count(%s > 1.2345)", "abs(%s) ^ 0.5",
			"%s / on (pod) group_left sum by (pod) (latency_bucket)", `label_replace(%s, "class", "${1}xx", "code", "(.).*")`, `%s unless on (pod) level{pod="p0"}`,
		} {
			queries = append(queries, fmt.Sprintf(outer, v))
		}
	}
	return queries
}

// stockProgram returns the path of a program beside the one that XEBEC_PROMETHEUS names.
func stockProgram(t *testing.T, name string) string {
	prometheus := os.Getenv("XEBEC_PROMETHEUS")
	if prometheus == "" {
		t.Skip("run `make test-metrics`")
	}
	return filepath.Join(filepath.Dir(must(exec.LookPath(prometheus))), name)
}

// startStock runs a program of the Prometheus project until the test ends, and returns its URL.
func startStock(t *testing.T, program, config string, flags ...string) string {
	dir, address := t.TempDir(), porttest.Reserve(t)
	Check(t, os.WriteFile(filepath.Join(dir, "config.yml"), []byte(config), 0o600))
	stock := exec.CommandContext(t.Context(), program, append(flags, "--config.file=config.yml", "--web.listen-address="+address)...)
	stock.Dir = dir
	Check(t, stock.Start())
	t.Cleanup(func() { _ = stock.Wait() })
	return "http://" + address
}

func getURL(url string) string {
	response, err := http.Get(url)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	return fmt.Sprint(response.StatusCode, " ", string(must(io.ReadAll(response.Body))))
}

func TestStockReceivers(t *testing.T) {
	prometheus := startStock(t, stockProgram(t, "prometheus"), "", "--storage.tsdb.path=data", "--web.enable-remote-write-receiver")
	alertmanager := startStock(t, stockProgram(t, "prometheus-alertmanager"), "{route: {receiver: none}, receivers: [{name: none}]}", "--storage.path=data", "--cluster.listen-address=")
	c := newCluster(t, map[string]string{"alertmanager": "url: " + alertmanager, "remoteWrite": "url: " + prometheus + "/api/v1/write", "externalLabels": "cluster: test"})
	c.target(system, "probe", fixed("probe 7\n"))
	c.rules(system, `{alert: Probe, expr: probe}`)
	c.start("a")
	alerts := func() string { return getURL(alertmanager + "/api/v2/alerts") }
	c.awaitText("the Alertmanager", alerts, `"alertname":"Probe"`, `"cluster":"test"`)
	Check(t, c.api.CoreV1().ConfigMaps(system).Delete(t.Context(), "rules", metav1.DeleteOptions{}))
	c.awaitText("the Alertmanager", func() string { return fmt.Sprint(strings.Count(alerts(), "Probe"), " alerts") }, "0 alerts")
	c.awaitText("Prometheus", func() string { return getURL(prometheus + "/api/v1/" + instant(`probe{cluster="test"}`)) }, `"7"`)
}

func TestBesideStockPrometheus(t *testing.T) {
	program := stockProgram(t, "prometheus")
	c := newCluster(t, map[string]string{})
	c.namespace("shop")
	start := time.Now().Truncate(time.Second).Add(20 * time.Second)
	config := "scrape_configs:\n- job_name: pods\n  scrape_interval: 1s\n  static_configs:\n"
	for n := range 3 {
		config += fmt.Sprintf("  - {targets: [%q], labels: {namespace: shop, pod: p%d}}\n", c.target("shop", fmt.Sprint("p", n), ticking(start, n)), n)
	}
	stock, ours := startStock(t, program, config, "--storage.tsdb.path=data"), c.start("a")
	getOurs := func(path string) string { return ours.get("admin", path) }
	getStock := func(path string) string { return getURL(stock + "/api/v1/" + path) }
	for _, get := range []func(string) string{getOurs, getStock} {
		c.awaitText("the last tick", func() string { return get(instant("min(timestamp(level))")) }, fmt.Sprintf(`"%d"`, start.Unix()+ticks))
	}

	// No sample lies on the edge of a range, which Prometheus 2 includes and Prometheus 3 does not.
	from := start.Unix()
	for _, q := range stockQueries() {
		for _, path := range []string{
			instant(q) + fmt.Sprintf("&time=%d.5", from+30),
			fmt.Sprintf("query_range?query=%s&start=%d.5&end=%d&step=3", url.QueryEscape(q), from, from+ticks),
		} {
			got, want := decodeResult(t, getOurs(path)), decodeResult(t, getStock(path))
			if diff := cmp.Diff(want, got, cmpopts.EquateApprox(1e-9, 1e-9), cmpopts.EquateNaNs()); diff != "" || len(want) == 0 && strings.HasPrefix(path, "query_range") && !strings.HasPrefix(q, "count(") {
				t.Errorf("%s: %d series\n%s", path, len(want), diff)
			}
		}
	}
	for _, path := range []string{"labels?match[]=level", "label/code/values?match[]=level", "series?match[]=level&match[]=latency_bucket"} {
		if got, want := getOurs(path), getStock(path); got != want {
			t.Errorf("%s: got %s, want %s", path, got, want)
		}
	}
	t.Logf("%d queries, each as an instant and as a range query", len(stockQueries()))
}

// decodeResult returns the times and values of each series.
func decodeResult(t *testing.T, response string) map[string][]float64 {
	var body struct {
		Data struct {
			Result []struct {
				Metric model.Metric
				Value  *model.SamplePair
				Values []model.SamplePair
			}
		}
	}
	if err := json.Unmarshal([]byte(strings.TrimPrefix(response, "200 ")), &body); err != nil {
		t.Fatal(response)
	}
	result := map[string][]float64{}
	for _, s := range body.Data.Result {
		if s.Value != nil {
			s.Values = append(s.Values, *s.Value)
		}
		for _, p := range s.Values {
			result[s.Metric.String()] = append(result[s.Metric.String()], float64(p.Timestamp%1e6), float64(p.Value))
		}
	}
	return result
}
