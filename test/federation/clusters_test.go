package federation

import (
	"flag"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/internal/testing/longtest"
	"github.com/xebec-io/xebec/test/internal/fedtest"
)

var (
	failoverLimit = flag.Duration("federation.limit", 0, "fail if a failover between real clusters takes longer (0: only log the time)")
	cutOffs       = flag.Int("federation.cutoffs", 1, "how often a real cluster is cut off")
)

const greeter = `
apiVersion: v1
kind: ConfigMap
metadata: {name: greeting}
data: {GREETING: hub}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: hello}
spec:
  replicas: 3
  selector: {matchLabels: {app: hello}}
  template:
    metadata: {labels: {app: hello}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - {name: hello, image: "%s", args: [hello], envFrom: [configMapRef: {name: greeting}]}
---
apiVersion: v1
kind: Service
metadata: {name: hello}
spec: {type: NodePort, selector: {app: hello}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: federation.xebec.io/v1alpha1
kind: Placement
metadata: {name: hello}
spec:
  objects: [{name: hello}]
  clusters: {names: [hub, c1, c2]}
  replicas: DivideByWeight
  failover: {}
  overrides:
  - {clusters: {names: [c1]}, objects: [{kind: ConfigMap}], merge: {data: {GREETING: c1}}}
  - {clusters: {names: [c2]}, objects: [{kind: ConfigMap}], merge: {data: {GREETING: c2}}}
`

// A Deployment that is divided among three real clusters answers from all. When one is cut off, its
// replica runs elsewhere, and returns with it.
func TestRealClusters(t *testing.T) {
	longtest.Mark(t)
	f := fedtest.Start(t, 3)
	hub := f.Clusters[0]
	hub.Run("xebec kubectl create namespace shop && xebec kubectl label namespace shop federation.xebec.io/federated=true")
	hub.Run(fmt.Sprintf("xebec kubectl apply -n shop -f - <<'END'%sEND", fmt.Sprintf(greeter, release.Image())))
	hub.Run("xebec kubectl -n shop rollout status deploy/hello", "successfully rolled out")
	const placed = `xebec kubectl -n shop get deploy/hello -o jsonpath='{.status.readyReplicas} of {.status.replicas}: {.status.conditions[?(@.type=="Placed")].message}'`
	const balanced = "3 of 3: hub 1/1, c1 1/1, c2 1/1"
	hub.Shows(placed, balanced)
	for _, c := range f.Clusters {
		f.Eventually(c.Member+" answers", func() error { return answers(c) })
	}
	t.Log("\n" + hub.Run("xebec federation status"))

	for round := range *cutOffs {
		lost, other := f.Clusters[2-round%2], f.Clusters[1+round%2]
		const ownPods = "xebec kubectl -n shop get pods -o name"
		before, start := lost.Run(ownPods), time.Now()
		lost.CutOff()
		f.Eventually("the others run all replicas", func() error {
			if n := readyReplicas(hub, "hello-hub") + readyReplicas(other, "hello"); n != 3 {
				return fmt.Errorf("they have %d", n)
			}
			return nil
		})
		took := time.Since(start)
		t.Logf("the replica of %s ran elsewhere after %.1f s", lost.Member, took.Seconds())
		if *failoverLimit > 0 && took > *failoverLimit {
			t.Errorf("that is more than %s", *failoverLimit)
		}
		hub.Shows("xebec federation status | grep ^"+lost.Member, "Disconnected")
		// Pods from an earlier failover may have been on their way out.
		if after := lost.Run(ownPods); !slices.ContainsFunc(strings.Fields(before), func(pod string) bool { return strings.Contains(after, pod) }) {
			t.Errorf("%s had the pods %q, and has %q without the hub", lost.Member, before, after)
		}

		start = time.Now()
		lost.Reconnect()
		hub.Shows(placed, balanced)
		t.Logf("it had returned after %.1f s", time.Since(start).Seconds())
		f.Eventually(lost.Member+" answers again", func() error { return answers(lost) })
	}

	leaving := f.Clusters[1]
	leaving.Run("xebec federation status && xebec federation leave", "The agent is connected", "c1 has left")
	hub.Shows("xebec kubectl -n xebec-federation get clusterprofiles -o jsonpath='[{.items[*].metadata.name}]'", "[c2 hub]")
	f.Eventually("c1 answers on its own", func() error { return answers(leaving) })
}

func readyReplicas(c *fedtest.Cluster, name string) int32 {
	d, err := c.API.AppsV1().Deployments("shop").Get(c.Context(), name, metav1.GetOptions{})
	if err != nil {
		return 0
	}
	return d.Status.ReadyReplicas
}

// answers checks that the cluster's own node port answers with the cluster's own greeting.
func answers(c *fedtest.Cluster) error {
	service, err := c.API.CoreV1().Services("shop").Get(c.Context(), "hello", metav1.GetOptions{})
	if err != nil {
		return err
	}
	client := http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Get(fmt.Sprintf("http://%s:%d/", c.Address, service.Spec.Ports[0].NodePort))
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && !strings.HasPrefix(string(body), c.Member) {
		err = fmt.Errorf("the answer is %q", body)
	}
	return err
}
