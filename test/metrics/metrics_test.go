// Package metrics tests the metrics add-on in a real cluster. It takes minutes, and so runs only by
// `make test-metrics`.
package metrics

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/xebec-io/xebec/internal/apis/metricsapi"
	"github.com/xebec-io/xebec/internal/testing/porttest"
	"github.com/xebec-io/xebec/test/internal/uptest"
)

type cluster struct {
	*uptest.Cluster
	config *rest.Config
	client *metricsapi.Client
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func start(t testing.TB, flags ...string) *cluster {
	c := &cluster{Cluster: uptest.Start(t, flags...)}
	c.config = must(clientcmd.BuildConfigFromFlags("", c.Kubeconfig))
	c.client = must(metricsapi.New(c.config))
	return c
}

// stockProgram returns the path of prometheus, or of a program beside it.
func stockProgram(t *testing.T, name string) string {
	program := os.Getenv("XEBEC_PROMETHEUS")
	if program == "" {
		t.Skip("run `make test-metrics`")
	}
	return filepath.Join(filepath.Dir(must(exec.LookPath(program))), name)
}

// serve runs a server that pods can reach, and returns its address.
func (c *cluster) serve(handler http.HandlerFunc) string {
	bridge := must(netlink.AddrList(must(netlink.LinkByName(c.Name+"0")), netlink.FAMILY_V4))[0].IP.String()
	server := &httptest.Server{Listener: must(net.Listen("tcp", bridge+":0")), Config: &http.Server{Handler: handler}}
	server.Start()
	c.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

// await waits until an expression has a result.
func (c *cluster) await(expr string) {
	c.Helper()
	c.Eventually(expr, func() error {
		result, err := c.client.Query(c.Context(), "", expr, time.Time{})
		if err == nil && len(result) == 0 {
			down, _ := c.client.Query(c.Context(), "", "up == 0", time.Time{})
			err = fmt.Errorf("no result; down are: %v", down)
		}
		return err
	})
}

func (c *cluster) awaitText(get func() string, want string) {
	c.Helper()
	c.Eventually(want, func() error {
		got := get()
		if !strings.Contains(got, want) {
			time.Sleep(time.Second) // get may start a process
			return fmt.Errorf("got %s", got)
		}
		return nil
	})
}

func (c *cluster) replicas() string {
	return c.Kubectl("-n", "kube-system", "get", "deployment", "xebec-metrics", "-o", "jsonpath={.status.readyReplicas}")
}

func TestAddon(t *testing.T) {
	promtool := stockProgram(t, "promtool")
	c := start(t)
	c.await(`count(up{job="apiserver"} == 1) == 3 and count(up{job="kubelet"} == 1) == 8 and count(up{pod=~"coredns.*"} == 1) == 2`)
	c.await(`etcd_server_has_leader and on () container_memory_working_set_bytes{container="metrics"} and on () kube_deployment_spec_replicas`)
	early := time.Now()
	// By then every rule has seen the samples above.
	c.await(fmt.Sprintf("vector(time()) > %d", early.Unix()+20))
	c.Eventually("a new cluster has no alerts", func() error { // One is pending while an add-on starts.
		if alerts := must(c.client.Alerts(t.Context(), "")); len(alerts) > 0 {
			return fmt.Errorf("it has %v", alerts)
		}
		return nil
	})
	t.Log(must(c.client.Query(t.Context(), "", `count by (job) ({job!=""})`, time.Time{})), "MB:", c.megabytes())
	c.awaitText(c.Status, "No alert is firing.")

	c.Apply("testdata/shop.yaml")
	c.await(`queue_length{namespace="shop"} == 30`)
	c.awaitText(c.Status, "The queue has 30 jobs.")
	for _, name := range []string{"by-pods", "by-object", "by-external"} {
		c.awaitText(func() string {
			return c.Kubectl("-n", "shop", "get", "deployment", name, "-o", "jsonpath={.spec.replicas}")
		}, "2")
	}

	// promtool as a user who may view one namespace.
	ca, token := filepath.Join(t.TempDir(), "ca.crt"), strings.TrimSpace(c.Kubectl("-n", "shop", "create", "token", "viewer"))
	must(0, os.WriteFile(ca, c.config.CAData, 0o600))
	query := exec.Command(promtool, "query", "range", "--header", "Authorization=Bearer "+token, c.config.Host+metricsapi.BasePath(""), `group by (namespace) ({__name__=~"up|queue_length"})`)
	query.Env = append(os.Environ(), "SSL_CERT_FILE="+ca)
	out, err := query.CombinedOutput()
	if err != nil || !strings.HasPrefix(string(out), `{namespace="shop"} =>`) || strings.Count(string(out), "=>") != 1 {
		t.Errorf("promtool: %v\n%s", err, out)
	}

	c.addTargets()
	t.Log("MB with 50,000 more series:", c.megabytes())

	// One replica is replaced by an empty one, and then the other's node is lost.
	c.Kubectl("cordon", "node-1")
	c.Kubectl("-n", "kube-system", "delete", "pod", "-l", "app.kubernetes.io/name=xebec-metrics", "--field-selector", "spec.nodeName=node-1")
	history := filepath.Join(c.Dir, "node-1", "data", "kubelet", "xebec-metrics")
	must(os.Stat(history))
	must(0, os.RemoveAll(history))
	c.awaitText(c.replicas, "1")
	c.Kubectl("uncordon", "node-1")
	c.awaitText(c.replicas, "2")
	c.PowerOff("node-2")
	c.Kubectl("-n", "kube-system", "delete", "pod", "-l", "app.kubernetes.io/name=xebec-metrics", "--field-selector", "spec.nodeName=node-2", "--force")
	c.await(fmt.Sprintf(`count(up{job="kubelet"} @ %d == 1) == 8`, early.Unix()+1))

	// The replica that is left reports the loss of the quorum.
	var notified atomic.Value
	notified.Store("")
	hook := c.serve(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		notified.Store(notified.Load().(string) + string(body))
	})
	c.Kubectl("-n", "kube-system", "patch", "configmap", "xebec-metrics", "-p", `{"data": {"webhook": "url: http://`+hook+`"}}`)
	c.awaitText(func() string { return notified.Load().(string) }, "LongQueue")
	c.PowerOff("master-1")
	c.PowerOff("master-2")
	c.awaitText(func() string { return notified.Load().(string) }, "StoreQuorumLost")
}

// TestStockPrometheus runs the example configuration in a cluster without the add-on.
func TestStockPrometheus(t *testing.T) {
	program := stockProgram(t, "prometheus")
	c, dir := start(t, "--masters", "1", "--nodes", "1", "--disable", "metrics"), t.TempDir()
	if _, err := c.client.Alerts(t.Context(), ""); err != metricsapi.ErrDisabled || strings.Contains(c.Status(), "lert") {
		t.Errorf("got %v and the status\n%s", err, c.Status())
	}
	example := string(must(os.ReadFile("../../deploy/prometheus.yml")))
	for line := range strings.Lines(example) {
		if command, ok := strings.CutPrefix(line, "#   kubectl "); ok {
			command, file, redirected := strings.Cut(strings.TrimSpace(command), " > ")
			if out := c.Kubectl(strings.Fields(strings.ReplaceAll(command, "'", ""))...); redirected {
				must(0, os.WriteFile(filepath.Join(dir, file), []byte(out), 0o600))
			}
		}
	}
	file := filepath.Join(dir, "prometheus.yml")
	must(0, os.WriteFile(file, []byte(strings.ReplaceAll(example, "API_SERVER", c.config.Host)), 0o600))
	if out, _ := exec.Command(stockProgram(t, "promtool"), "check", "config", file).CombinedOutput(); strings.Contains(string(out), "kubernetes_sd_configs not found") {
		t.Log("this Prometheus has no Kubernetes discovery, so the targets are static")
		master := c.Kubectl("get", "endpointslice", "kubernetes", "-o", "jsonpath={.endpoints[0].addresses[0]}:{.ports[0].port}")
		node := c.Kubectl("get", "node", "node-1", "-o", "jsonpath={.status.addresses[0].address}:10250")
		example = regexp.MustCompile(`kubernetes_sd_configs:\n  - role: endpoints(\n  .*)*`).ReplaceAllString(example, "static_configs: [{targets: ['"+master+"']}]")
		example = regexp.MustCompile(`kubernetes_sd_configs:(\n  .*)*`).ReplaceAllString(example, "static_configs: [{targets: ['"+node+"']}]")
		must(0, os.WriteFile(file, []byte(example), 0o600))
	}
	address := porttest.Reserve(t)
	stock := exec.CommandContext(t.Context(), program, "--config.file="+file, "--storage.tsdb.path="+dir+"/data", "--web.listen-address="+address)
	must(0, stock.Start())
	t.Cleanup(func() { _ = stock.Wait() })
	for _, metric := range []string{"apiserver_request_total", "etcd_server_has_leader", "kubelet_running_pods", "container_cpu_usage_seconds_total"} {
		c.awaitText(func() string {
			response, err := http.Get("http://" + address + "/api/v1/query?query=" + metric)
			if err != nil {
				return err.Error()
			}
			defer response.Body.Close()
			return string(must(io.ReadAll(response.Body)))
		}, `"__name__":"`+metric)
	}
}
