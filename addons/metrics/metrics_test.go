package metrics

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/klauspost/compress/snappy"
	"github.com/prometheus/prometheus/prompb"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	. "github.com/xebec-io/xebec/addons/metrics/internal/historytest"
	"github.com/xebec-io/xebec/internal/apis/metricsapi"
)

func instant(expr string) string { return "query?query=" + url.QueryEscape(expr) }

func TestAUserSeesOnlyTheirNamespaces(t *testing.T) {
	t.Parallel()
	c := newCluster(t, map[string]string{})
	for namespace, other := range map[string]string{"apple": "", "birch": "apple"} {
		c.namespace(namespace)
		c.target(namespace, namespace, fixed(fmt.Sprintf("# HELP %[1]s_metric Text.\n%[1]s_metric{%[1]s_label=\"x\",namespace=%q} 1\n", namespace, other)))
		c.rules(namespace, fmt.Sprintf(`{alert: %s_alert, expr: "count(up)", labels: {namespace: %q}}`, namespace, other))
	}
	c.rules(system, `{alert: cedar, expr: "vector(1)"}`, `{record: cedar, expr: "vector(1)"}`)
	i := c.start("a")
	i.await("admin", "alerts", "apple_alert", "birch_alert", "cedar")
	i.await("admin", instant("cedar"), "cedar")

	all := url.QueryEscape(`{__name__=~".+"}`)
	for _, path := range []string{
		"query?query=" + all, instant(`{namespace="birch"} or apple_metric or cedar`), "series?match[]=" + all,
		fmt.Sprintf("query_range?query=%s&start=%d&end=%d&step=10", all, time.Now().Unix(), time.Now().Unix()+10),
		"labels", "label/__name__/values", "label/namespace/values", "label/pod/values?match[]=up", "metadata", "targets", "rules", "alerts",
	} {
		i.await("admin", path, "apple", "birch")
		for _, request := range [][2]string{{"apple", path}, {"admin", metricsapi.BasePath("apple") + "/api/v1/" + path}, {"nobody", path}} {
			if request[0] != "nobody" {
				i.await(request[0], request[1], "apple")
			}
			got := i.get(request[0], request[1])
			if !strings.HasPrefix(got, "200") || strings.Contains(got, "apple") && request[0] == "nobody" || strings.Contains(got, "birch") || strings.Contains(got, "cedar") {
				t.Errorf("%v: %.1000s", request, got)
			}
		}
		i.await("apple", metricsapi.BasePath("birch")+"/api/v1/"+path, "403", "may not list pods")
	}
	i.await("admin", "/replica/coverage", "403")
}

func TestOwnersAreToldOfProblems(t *testing.T) {
	t.Parallel()
	c := newCluster(t, map[string]string{"retention": "long", "seriesPerTarget": "2"})
	c.namespace("shop")
	c.target("shop", "large", fixed("a 1\nb 1\nc 1\n"))
	c.rules("shop", `{alert: Broken, expr: "sum("}`, `{alert: Works, expr: "up == 0"}`)
	i := c.start("a")
	c.awaitEvent("shop", "large ScrapeFailed the target has more than 2 series", "rules RuleFailed rules.yaml: group g, rule 1 (Broken)")
	c.awaitEvent(system, "xebec-metrics InvalidSetting setting retention")
	i.await("admin", "alerts", "Works", "MetricsSettingInvalid")
}

func TestAnnotatedServices(t *testing.T) {
	t.Parallel()
	c := newCluster(t, map[string]string{})
	c.namespace("shop")
	c.target("shop", "web", func(w io.Writer, r *http.Request) { fmt.Fprintf(w, "orders{path=%q} 1\n", r.URL.Path) })
	for name, path := range map[string]string{"same": "/metrics", "first": "/more", "second": "/more", "manual": ""} {
		service := &corev1.Service{
			ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: map[string]string{"prometheus.io/scrape": "true", "prometheus.io/path": path}},
			Spec:       corev1.ServiceSpec{ClusterIP: "None", Ports: []corev1.ServicePort{{Name: "http", Port: 80}, {Name: "metrics", Port: 81, TargetPort: intstr.FromString("https")}}},
		}
		if path != "" {
			service.Spec.Selector = map[string]string{"app": "web"}
		}
		must(c.api.CoreV1().Services("shop").Create(t.Context(), service, metav1.CreateOptions{}))
	}
	i := c.start("a")
	i.await("shop", instant(`orders{path="/more"} * on (pod) group_left kube_pod_labels{label_app="web"}`), `"service":"first"`)
	if got := i.get("shop", "targets"); strings.Count(got, `"scrapeUrl"`) != 2 {
		t.Errorf("want one target for each path: %s", got)
	}
	c.awaitEvent("shop", "manual InvalidScrapeAnnotation a Service without a selector")
}

func TestSettingsOutliveTheirConfigMap(t *testing.T) {
	t.Parallel()
	c := newCluster(t, map[string]string{"experimentalPromQL": "true"})
	i := c.start("a")
	experimental := instant("limitk(1, vector(7))")
	i.await("admin", experimental, `"7"`)
	if err := c.api.CoreV1().ConfigMaps(system).Delete(t.Context(), name, metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	i.await("admin", "alerts", "MetricsSettingInvalid")
	i.await("admin", experimental, `"7"`)
}

func TestAutoscalerMetrics(t *testing.T) {
	t.Parallel()
	c := newCluster(t, map[string]string{})
	c.namespace("shop")
	c.namespace("other")
	c.target("shop", "web", func(w io.Writer, _ *http.Request) {
		now := time.Now().UnixMilli()
		fmt.Fprintf(w, "requests_total %d %d\nqueue{topic=\"a\"} 1.5\nqueue{topic=\"b\"} 2\nqueue{topic=\"c\"} NaN\nbusy{deployment=\"d\"} 4\n", now, now)
	})
	c.target("shop", "db", fixed("queue 100\n"))
	c.target("other", "web", fixed("queue{topic=\"a\"} 1000\nprivate 1\n"))
	c.target(system, "proxy", fixed(`hits{kind="Ingress",name="front",namespace="shop"} 9`+"\n"))
	i := c.start("a")
	i.await("admin", instant("count(up{job='pods'} == 1)"), `"4"`)
	const custom, external = "/apis/custom.metrics.k8s.io/v1beta2/namespaces/shop/", "/apis/external.metrics.k8s.io/v1beta1/namespaces/shop/"
	for path, want := range map[string]string{
		custom + "pods/*/queue?labelSelector=app%3Dweb&metricLabelSelector=topic+in+(a,b)": "Pod web 3500m",
		custom + "pods/web/requests_per_second":                                            "Pod web 1k",
		custom + "pods/web/requests":                                                       "Pod web 1k",
		custom + "deployments.apps/d/busy":                                                 "Deployment d 4",
		custom + "ingresses.networking.k8s.io/front/hits":                                  "Ingress front 9",
		custom + "metrics/busy":                                                            "Namespace shop 4",
		external + "queue?labelSelector=topic%3Da":                                         "1500m",
		external + "queue?labelSelector=!topic":                                            "100",
		external + "private":                                                               "404",
		external + "private?labelSelector=namespace%3Dother":                               "404",
		external + url.PathEscape(`x"} or vector(1) or {"x`):                               "404",
		custom + "unknowns/a/queue":                                                        "400",
		custom + "services/*/queue?labelSelector=a":                                        "400",
	} {
		c.awaitText(path, func() string {
			code, body, _ := strings.Cut(i.get("admin", path), " ")
			var list struct {
				Items []struct {
					DescribedObject struct{ Kind, Name string }
					Value           string
				}
			}
			if code == "200" {
				Check(t, json.Unmarshal([]byte(body), &list))
				code = ""
			}
			for _, item := range list.Items {
				code += fmt.Sprintln(item.DescribedObject.Kind, item.DescribedObject.Name, item.Value)
			}
			return "[" + strings.TrimSpace(code) + "]"
		}, "["+want+"]")
	}
}

// One of two replicas sends. When it is lost the other continues, and a new one gets the history.
func TestReplicas(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	var notifications string
	written := map[int64]int{} // how often each sample of one series has arrived
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		body, err := io.ReadAll(r.Body)
		if err != nil {
			return
		}
		if r.URL.Path == "/hook" {
			notifications += string(body)
			return
		}
		var request prompb.WriteRequest
		must(0, request.Unmarshal(must(snappy.Decode(nil, body))))
		for _, s := range request.Timeseries {
			for _, sample := range s.Samples {
				if s.Labels[0].Value == "probe" {
					written[sample.Timestamp]++
				}
			}
		}
	}))
	t.Cleanup(receiver.Close)
	received := func() string {
		mu.Lock()
		defer mu.Unlock()
		return fmt.Sprint(strings.Count(notifications, `"labels":{"alertname":"Probe"`), " notifications, samples: ", len(written) > 0)
	}
	c := newCluster(t, map[string]string{"webhook": "url: " + receiver.URL + "/hook", "remoteWrite": "url: " + receiver.URL})
	c.target(system, "probe", fixed("probe 1\n"))
	first := c.start("first")
	first.await("admin", instant("probe and on () xebec_metrics_heartbeat"), "probe")
	early := instant("count(probe)") + "&time=" + time.Now().UTC().Format(time.RFC3339Nano)
	second := c.start("second")
	c.rules(system, `{alert: Probe, expr: probe, keep_firing_for: 1h}`)
	second.await("admin", "alerts", "Probe")
	second.await("admin", early, `"1"`)
	c.awaitText("the receiver", received, "samples: true")
	if got := received(); !strings.HasPrefix(got, "1 ") {
		t.Errorf("with two replicas: %s", got)
	}
	mu.Lock()
	for at, n := range written {
		if n > 1 {
			t.Errorf("the sample at %d was written %d times", at, n)
		}
	}
	mu.Unlock()

	first.stop()
	c.awaitText("the second replica takes over", received, "2 notifications")
	third := c.start("third")
	second.stop()
	if got := third.get("admin", early); !strings.Contains(got, `"1"`) {
		t.Errorf("the first replica's samples are lost: %s", got)
	}
}
