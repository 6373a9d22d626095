package dashboard

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/addons/dashboard/internal/cluster"
	"github.com/xebec-io/xebec/addons/dashboard/internal/table"
)

// respond stands in for an add-on at the paths with a suffix.
func (f *fixture) respond(suffix, body string) {
	f.intercept.Store(new(func(w http.ResponseWriter, r *http.Request) bool {
		if !strings.HasSuffix(r.URL.Path, suffix) {
			return false
		}
		fmt.Fprint(w, body)
		return true
	}))
}

func TestCreate(t *testing.T) {
	f := newFixture(t)
	p := f.as("admin")
	manifest := func(documents ...string) object {
		return object{"namespace": "default", "yaml": "---\n" + strings.Join(documents, "\n---\n")}
	}
	const plain = `{apiVersion: v1, kind: ConfigMap, metadata: {name: c}}`
	p.want(400, "/api/create", manifest(plain, "kind: ["), "line")
	p.want(400, "/api/create", manifest("# nothing"), "0 objects")
	p.want(400, "/api/create", manifest(slices.Repeat([]string{plain}, 101)...), "101 objects")
	f.as("alice").want(200, "/api/create", manifest(plain), "forbidden")
	p.want(200, "/api/create", manifest(
		`{apiVersion: v1, kind: Gadget, metadata: {name: g}}`,
		`{apiVersion: v1, kind: ConfigMap, metadata: {name: typo}, datta: {}}`,
		`{apiVersion: v1, kind: Namespace, metadata: {name: shop}}`,
		`{apiVersion: v1, kind: ConfigMap, metadata: {name: c, namespace: shop}}`,
		plain, plain,
	), "no kind Gadget", "unknown field", `"namespaces","name":"shop"}`, `"shop","name":"c"}`, `"default","name":"c"}`, "already exists")
}

func TestCronJobActions(t *testing.T) {
	f := newFixture(t)
	p := f.as("admin")
	name := strings.Repeat("n", 52) // the longest that is valid
	uid := f.create(`{apiVersion: batch/v1, kind: CronJob, metadata: {name: ` + name + `}, spec: {schedule: "@daily",
  jobTemplate: {metadata: {labels: {app: report}}, spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: dashboard.test/i}]}}}}}}`)
	for _, verb := range []string{"run", "run", "suspend", "resume"} {
		p.want(200, "/api/act", object{"kind": "cronjobs.batch", "namespace": "default", "name": name, "uid": uid, "verb": verb})
		p.want(200, "/api/object?kind=cronjobs.batch&namespace=default&name="+name, nil, fmt.Sprintf(`"suspend":%t`, verb == "suspend"))
	}
	jobs, err := f.api.BatchV1().Jobs("default").List(t.Context(), metav1.ListOptions{LabelSelector: "app=report"})
	f.must(err)
	if len(jobs.Items) != 2 || string(metav1.GetControllerOf(&jobs.Items[0]).UID) != uid {
		t.Errorf("want two Jobs of the CronJob, got %v", jobs.Items)
	}
}

func TestListsSortByUsage(t *testing.T) {
	f := newFixture(t)
	for _, name := range []string{"a", "b", "unmeasured"} {
		f.create(`{apiVersion: v1, kind: Node, metadata: {name: ` + name + `}}`)
	}
	f.respond("metrics.k8s.io/v1beta1/nodes", `{"items": [
		{"metadata": {"name": "a"}, "usage": {"cpu": "900m"}}, {"metadata": {"name": "b"}, "usage": {"cpu": "2", "memory": "1Gi"}}]}`)
	cells := f.as("admin").list("kind=nodes", table.View{Sort: "-CPU", Limit: 9}).awaitNames("b", "a", "unmeasured").Data.Rows[0].Cells
	if !slices.Equal(cells[len(cells)-2:], []string{"2000m", "1024Mi"}) {
		t.Errorf("the cells of b are %q", cells)
	}
}

func TestTargetsThatAreDownComeFirst(t *testing.T) {
	f := newFixture(t)
	p := f.as("admin")
	p.want(501, "/api/targets", nil, "Disabled")
	f.respond("namespaces/shop/prometheus/api/v1/targets", `{"data": {"activeTargets": [`+strings.Repeat(`{"health": "up"},`, 1000)+`{"health": "down"}]}}`)
	p.want(200, "/api/targets?namespace=shop", nil, `"down"`, `"more":true`)
}

func TestReleasesHaveTheirLatestRevision(t *testing.T) {
	f := newFixture(t)
	p := f.as("admin")
	for revision, status := range map[int]string{8: "superseded", 9: "deployed", 10: "failed"} {
		f.create(fmt.Sprintf(`{apiVersion: v1, kind: Secret, metadata: {name: web.v%d, labels: {owner: helm, name: web, version: "%[1]d", status: %s}}}`, revision, status))
	}
	var releases cluster.Listing[cluster.Release]
	if p.decode(p.want(200, "/api/releases", nil, `"name":"web","revision":10,"status":"failed"`), &releases); len(releases.Items) != 1 {
		t.Errorf("want one release, got %+v", releases)
	}
	f.as("alice").want(403, "/api/releases?namespace=default", nil)
}
