package ingress_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/xebec-io/xebec/internal/testing/memorytest"
	"github.com/xebec-io/xebec/test/program"
)

// bench runs one proxy at a time, as a process, against the same API server, routes and backends.
// Neither writes an access log, both count requests for Prometheus, and Traefik's delay between two
// configurations is off.
type bench struct {
	*cluster
	routes, samples, changes, rounds int
	phase                            time.Duration
	report                           io.Writer
}

// TestBesideTraefik is `make bench-ingress`. It is not a Go benchmark, because it needs a network
// namespace. It asserts no figure.
func TestBesideTraefik(t *testing.T) {
	traefik := os.Getenv("XEBEC_TRAEFIK")
	if traefik == "" {
		t.Skip("run `make bench-ingress`")
	}
	const reportVariable = "XEBEC_BENCH_REPORT"
	if os.Getenv(reportVariable) == "" {
		t.Setenv(reportVariable, filepath.Join(t.TempDir(), "report"))
	}
	c := newCluster(t)
	if c == nil {
		text, _ := os.ReadFile(os.Getenv(reportVariable))
		t.Logf("\n%s", text)
		return
	}
	file, err := os.Create(os.Getenv(reportVariable))
	c.must(err)
	defer file.Close()
	report := tabwriter.NewWriter(file, 0, 0, 2, ' ', 0)
	defer report.Flush()
	b := bench{cluster: c, routes: 3000, samples: 200, changes: 1000, rounds: 2, phase: 8 * time.Second, report: report}
	if os.Getenv("XEBEC_QUICK") != "" {
		b.routes, b.samples, b.changes, b.rounds, b.phase = 30, 5, 10, 1, 500*time.Millisecond
	}
	fmt.Fprintln(report, "proxy\troutes\trequests/CPU s\tnew route p50\tp99\tsamples\tRSS MB\tanonymous MB\tchanges\tfailed requests\tdropped WebSockets")

	kubeconfig := filepath.Join(t.TempDir(), "kubeconfig")
	c.must(os.WriteFile(kubeconfig, fmt.Appendf(nil, `{clusters: [{name: c, cluster: {server: %q}}], contexts: [{name: c, context: {cluster: c}}], current-context: c}`, c.config.Host), 0o600))
	ours := []string{program.Xebec(t), "ingress", "--kubeconfig", kubeconfig, "--access-log=false"}
	theirs := []string{
		traefik, "--entrypoints.web.address=" + plain, "--entrypoints.traefik.address=127.0.0.1:10254", "--metrics.prometheus",
		"--providers.kubernetesingress.endpoint=" + c.config.Host, "--providers.kubernetesingress.ingressclass=xebec", "--providers.providersthrottleduration=0",
		"--global.checknewversion=false", "--global.sendanonymoususage=false",
	}
	c.installGatewayAPI()
	c.backend("192.0.2.10")
	ingress := func(name, service string) *unstructured.Unstructured {
		return c.ingress("default", name, name+".test", "/", service, "", "")
	}
	for i := range b.routes {
		c.service("default", routeName(i), "192.0.2.10")
		ingress(routeName(i), routeName(i))
	}
	for range b.rounds {
		b.measure("xebec", "Ingresses", ours, ingress)
		b.measure("traefik", "Ingresses", theirs, ingress)
	}
	c.must(c.api.NetworkingV1().Ingresses("default").DeleteCollection(t.Context(), metav1.DeleteOptions{}, metav1.ListOptions{}))
	c.gateway("default", "main", httpListener)
	route := func(name, service string) *unstructured.Unstructured {
		return c.route("HTTPRoute", "default", name, "main", "hostnames: ["+name+".test], rules: [{backendRefs: [{name: "+service+", port: 80}]}]")
	}
	for i := range b.routes {
		route(routeName(i), routeName(i))
	}
	b.measure("xebec", "HTTPRoutes", ours, route)
}

func routeName(i int) string { return fmt.Sprint("route-", i) }

func (b bench) measure(name, kind string, command []string, addRoute func(name, service string) *unstructured.Unstructured) {
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Stdout, cmd.Stderr = b.Output(), b.Output()
	b.must(cmd.Start())
	defer cmd.Wait()
	defer cmd.Process.Kill()
	last := addRoute("zz-last", routeName(0))
	defer b.delete(last)
	b.await(get("http://zz-last.test/"), "200")
	if kind == "HTTPRoutes" { // the statuses of all others are written by then
		b.awaitStatus(last, "Accepted")
	}

	b.throughput(cmd.Process.Pid, b.phase/4) // warms up
	rate := b.throughput(cmd.Process.Pid, b.phase)
	churn := b.churn(plain, b.changes)
	delays := b.propagation(addRoute)
	b.throughput(cmd.Process.Pid, b.phase/4) // memory is read after load
	fmt.Fprintf(b.report, "%s\t%d %s\t%.0f\t%v\t%v\t%d\t%.0f\t%.0f\t%d\t%d of %d\t%d\n", name, b.routes, kind, rate,
		delays[len(delays)/2], delays[len(delays)*99/100], len(delays), memorytest.Of(b, cmd.Process.Pid).Resident, memorytest.Of(b, cmd.Process.Pid).Private,
		b.changes, churn.failed.Load(), churn.requests.Load(), churn.dropped.Load())
}

// throughput returns the requests per CPU second of 32 connections that go through all routes.
func (b bench) throughput(pid int, d time.Duration) float64 {
	ctx, cancel := context.WithTimeout(b.Context(), d)
	defer cancel()
	var l load
	var clients sync.WaitGroup
	before := b.cpuSeconds(pid)
	for range 32 {
		clients.Go(func() { l.post(ctx, plain, func(n int64) string { return routeName(int(n)%b.routes) + ".test" }, 0) })
	}
	clients.Wait()
	if l.failed.Load() > 0 {
		b.Errorf("%d requests failed: %v", l.failed.Load(), l.lastFailure.Load())
	}
	return float64(l.requests.Load()) / (b.cpuSeconds(pid) - before)
}

// propagation returns the sorted times from sending a new route to the API until it serves a request.
func (b bench) propagation(addRoute func(name, service string) *unstructured.Unstructured) (delays []time.Duration) {
	transport := &http.Transport{}
	defer transport.CloseIdleConnections()
	for i, end := 0, time.Now().Add(b.phase); i < b.samples && time.Now().Before(end); i++ {
		name, start := fmt.Sprint("new-", i), time.Now()
		defer b.delete(addRoute(name, routeName(0)))
		r, _ := http.NewRequest(http.MethodHead, "http://"+plain+"/", nil)
		for r.Host = name + ".test"; ; time.Sleep(500 * time.Microsecond) {
			response, err := transport.RoundTrip(r)
			b.must(err)
			if response.Body.Close(); response.StatusCode == http.StatusOK {
				break
			}
			if time.Since(start) > patience {
				b.Fatalf("%s answers %s", r.Host, response.Status)
			}
		}
		delays = append(delays, time.Since(start).Round(100*time.Microsecond))
		time.Sleep(20 * time.Millisecond)
	}
	slices.Sort(delays)
	return delays
}

func (b bench) number(pid int, file, after string, index int) float64 {
	text, err := os.ReadFile(fmt.Sprint("/proc/", pid, "/", file))
	b.must(err)
	_, rest, _ := strings.Cut(string(text), after)
	n, err := strconv.ParseFloat(strings.Fields(rest)[index], 64)
	b.must(err)
	return n
}

func (b bench) cpuSeconds(pid int) float64 {
	return (b.number(pid, "stat", ")", 11) + b.number(pid, "stat", ")", 12)) / 100
}
