package diagnose

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/apis/relayapi"
	"github.com/xebec-io/xebec/internal/wait"
)

func TestFederatedWorkload(t *testing.T) {
	hub, east := newFixture(t, apitest.Start(t), "shop"), newFixture(t, apitest.Start(t), "shop")
	post := func(path, object string) {
		hub.must(wait.Until(t.Context(), 2*time.Minute, func(ctx context.Context) error {
			return hub.Discovery().RESTClient().Post().AbsPath(path).SetHeader("Content-Type", "application/yaml").Body([]byte(object)).Do(ctx).Error()
		}))
	}
	const spec = `spec: {selector: {matchLabels: {app: web}}, template: {metadata: {labels: {app: web}}, spec: {containers: [{name: app, image: app}]}}}`
	for _, name := range []string{"web", "stray", "blocked"} {
		hub.add("StatefulSet/"+name, `metadata: {annotations: {federation.xebec.io/template: "true"}}, `+spec)
	}
	post("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", `{metadata: {name: placements.federation.xebec.io}, spec: {
  group: federation.xebec.io, scope: Namespaced, names: {plural: placements, kind: Placement}, versions: [{name: v1alpha1, served: true,
  storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]}}`)
	post("/apis/federation.xebec.io/v1alpha1/namespaces/shop/placements", `{apiVersion: federation.xebec.io/v1alpha1, kind: Placement,
  metadata: {name: all}, status: {clusters: [{name: east, objects: 2}], problems: [
  {object: StatefulSet shop/web, cluster: east, reason: Progressing, message: 0 of 1 replicas are ready},
  {object: StatefulSet shop/blocked, cluster: east, reason: Exists, message: the member has its own}]}}`)

	east.add("Node/node-1", readyNode)
	east.add("StatefulSet/blocked", spec)
	east.add("StatefulSet/web", `metadata: {labels: {federation.xebec.io/placed: "true"}}, `+spec)
	east.add("Pod/web-0", `metadata: {labels: {app: web}, ownerReferences: [{apiVersion: apps/v1, kind: StatefulSet, name: web, uid: "$uid(StatefulSet/web)", controller: true}]}, `+
		podWith("", crashed("exitCode: 1, reason: Error")))

	// The relay has tests of its own. This transport only routes as it does.
	var cutOff atomic.Bool
	toEast, err := rest.TransportFor(east.Rest)
	hub.must(err)
	config := rest.CopyConfig(hub.Rest)
	config.Wrap(func(next http.RoundTripper) http.RoundTripper {
		return roundTripper(func(r *http.Request) (*http.Response, error) {
			path, relayed := strings.CutPrefix(r.URL.Path, relayapi.Root+"/members/east/proxy")
			switch w := httptest.NewRecorder(); {
			case r.URL.Path == relayapi.Root+"/members":
				fmt.Fprint(w, `{"items": [{"metadata": {"name": "east"}}]}`)
				return w.Result(), nil
			case !relayed:
				return next.RoundTrip(r)
			case cutOff.Load():
				http.Error(w, "the cluster east is not connected to the hub", http.StatusServiceUnavailable)
				return w.Result(), nil
			}
			r = r.Clone(r.Context())
			r.URL.Path = path
			return toEast.RoundTrip(r)
		})
	})

	local := east.explain(nil, "StatefulSet/web").Findings[0]
	found := hub.explain(config, "StatefulSet/web").Findings
	if len(found) != 1 || found[0].Code != local.Code || found[0].Cluster != "east" || found[0].Cause != "In cluster east: "+local.Cause ||
		!strings.HasPrefix(found[0].Next, "kubectl --context east -n shop logs pod/web-0") || !strings.Contains(fmt.Sprint(found[0].Affected), "pod/web-0") {
		t.Errorf("the hub finds %+v\nthe member finds %+v", found, local)
	}
	for name, want := range map[string]string{"stray": "NotPlaced", "blocked": "PlacementProblem"} {
		if got := codes(hub.explain(config, "StatefulSet/"+name).Findings); got != want {
			t.Errorf("%s: got %q, want %s", name, got, want)
		}
	}
	all, err := hub.client(config).Problems(t.Context(), "shop")
	if hub.must(err); len(all.Findings) != 3 {
		t.Errorf("the namespace has %q", codes(all.Findings))
	}

	cutOff.Store(true)
	if report := hub.explain(config, "StatefulSet/web"); len(report.Findings) > 0 || !strings.Contains(fmt.Sprint(report.NotChecked), "cluster east: ") {
		t.Errorf("a member that cannot be read must not count as one without the object: %+v", report)
	}
}
