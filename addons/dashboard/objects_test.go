package dashboard

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/addons/dashboard/internal/cluster"
	"github.com/xebec-io/xebec/addons/dashboard/internal/table"
)

// edit opens an object in the editor, and returns the request that replaces a text in it.
func (p page) edit(kind, name, old, replacement string) object {
	p.Helper()
	var d cluster.Document
	p.decode(p.want(200, "/api/document?namespace=default&kind="+kind+"&name="+name, nil, old), &d)
	return object{"kind": kind, "namespace": "default", "name": name, "original": d, "yaml": strings.Replace(d.YAML, old, replacement, 1)}
}

func TestEdit(t *testing.T) {
	f := newFixture(t)
	p := f.as("admin")
	maps := f.api.CoreV1().ConfigMaps("default")
	f.create(`{apiVersion: v1, kind: ConfigMap, metadata: {name: c}, data: {a: one, b: one}}`)
	set := func(key, value string) {
		_, err := maps.Patch(t.Context(), "c", types.MergePatchType, fmt.Appendf(nil, `{"data": {%q: %q}}`, key, value), metav1.PatchOptions{})
		if err != nil {
			t.Error(err)
		}
	}
	wantData := func(want string) {
		t.Helper()
		c, err := maps.Get(t.Context(), "c", metav1.GetOptions{})
		if err != nil || fmt.Sprint(c.Data) != want {
			t.Errorf("the data is %v (%v), want %s", c.Data, err, want)
		}
	}

	edit := p.edit("configmaps", "c", "a: one", "a: two")
	edit["dryRun"] = true
	p.want(200, "/api/apply", edit, `-  a: one\n+  a: two`)
	wantData("map[a:one b:one]")

	// Somebody changes another field between the dashboard's read and its write.
	var raced atomic.Bool
	f.intercept.Store(new(func(_ http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodPut && !raced.Swap(true) {
			set("b", "theirs")
		}
		return false
	}))
	edit["dryRun"] = false
	p.want(200, "/api/apply", edit)
	wantData("map[a:two b:theirs]")

	edit = p.edit("configmaps", "c", "a: two", "a: three")
	set("a", "theirs")
	p.want(409, "/api/apply", edit, "somebody else")

	for replacement, want := range map[string]string{
		"kind: Secret": "cannot be changed", "kind: [": "not valid YAML", "kind: ConfigMap\nkind: ConfigMap": "already set",
		"kind: ConfigMap\ndatta: {}": "unknown field", "kind: ConfigMap\nstatus: {a: b}": "status cannot be edited",
	} {
		p.want(400, "/api/apply", p.edit("configmaps", "c", "kind: ConfigMap", replacement), want)
	}
	for _, document := range []string{"", "text", "[]"} {
		edit["yaml"] = document
		p.want(400, "/api/apply", edit, "one object")
	}
	wantData("map[a:theirs b:theirs]")

	edit = p.edit("configmaps", "c", "a: theirs", "a: mine")
	f.must(maps.Delete(t.Context(), "c", metav1.DeleteOptions{}))
	f.create(`{apiVersion: v1, kind: ConfigMap, metadata: {name: c}, data: {a: theirs}}`)
	p.want(409, "/api/apply", edit, "created again")
}

func TestSecretsStayHidden(t *testing.T) {
	f := newFixture(t)
	p := f.as("admin")
	const value = "hunter2hunter2"
	f.create(`{apiVersion: v1, kind: Secret, metadata: {name: s, annotations: {copy: ` + value + `}}, stringData: {a: ` + value + `, b: old}, data: {binary: /w==}}`)
	const ref = "?kind=secrets&namespace=default&name=s"
	responses := []string{
		fmt.Sprint(p.list("kind=secrets&namespace=default", table.View{}).awaitNames("s").Data.Rows[0]),
		p.want(200, "/api/object"+ref, nil, `"a":"(hidden)"`),
		p.want(200, "/api/document"+ref, nil),
		p.want(200, "/api/map"+ref, nil),
		p.want(200, "/api/changes", nil, `"name":"s"`),
		p.want(200, "/api/search?query=secrets", nil, `"name":"s"`),
		p.want(400, "/api/apply", p.edit("secrets", "s", "type: Opaque", "typo: Opaque")),
		p.want(400, "/api/apply", p.edit("secrets", "s", "a: (hidden)", "renamed: (hidden)")),
		p.want(422, "/api/apply", p.edit("secrets", "s", "type: Opaque", "type: kubernetes.io/tls")),
		p.want(200, "/api/apply", p.edit("secrets", "s", "type: Opaque", "type: Opaque\nstringData: {b: "+value+"}"), "+  b: (hidden, changed)"),
	}
	for _, text := range responses {
		if strings.Contains(text, value) || strings.Contains(text, base64.StdEncoding.EncodeToString([]byte(value))) {
			t.Errorf("a response has the value: %s", text)
		}
	}
	p.list("kind=secrets&namespace=default", table.View{Filter: value}).awaitNames()
	if found := p.want(200, "/api/search?query="+value, nil); found != "[]\n" {
		t.Errorf("a search for the value finds %s", found)
	}
	for _, key := range []string{"a", "b", "copy&annotation=true"} {
		p.want(200, "/api/secret"+ref+"&key="+key, nil, value)
	}
	p.want(200, "/api/secret"+ref+"&key=binary", nil, `{"text":"/w==","base64":true}`)
}

func application() object {
	return object{"namespace": "default", "name": "web", "image": "web:1", "replicas": 1, "port": 80, "host": "web.test"}
}

func TestDeployCreatesAllOrNothing(t *testing.T) {
	f := newFixture(t)
	p := f.as("admin")
	wantNothing := func() {
		t.Helper()
		_, deployment := f.api.AppsV1().Deployments("default").Get(t.Context(), "web", metav1.GetOptions{})
		_, service := f.api.CoreV1().Services("default").Get(t.Context(), "web", metav1.GetOptions{})
		if !apierrors.IsNotFound(deployment) || !apierrors.IsNotFound(service) {
			t.Errorf("something is left: get the Deployment: %v, the Service: %v", deployment, service)
		}
	}
	invalid := application()
	invalid["host"] = "not a host"
	p.want(422, "/api/deploy", invalid, "spec.rules[0].host")
	wantNothing()

	f.intercept.Store(new(func(w http.ResponseWriter, r *http.Request) bool {
		fails := strings.HasSuffix(r.URL.Path, "/ingresses") && !r.URL.Query().Has("dryRun")
		if fails {
			w.WriteHeader(http.StatusInternalServerError)
		}
		return fails
	}))
	p.want(500, "/api/deploy", application())
	wantNothing()

	f.intercept.Store(nil)
	p.want(200, "/api/deploy", application())
	p.want(409, "/api/deploy", application(), "already exists")
	p.want(200, "/api/map?kind=deployments.apps&namespace=default&name=web", nil,
		`{"kind":"services","namespace":"default","name":"web","column":-1}`, `"column":-2`, `"edges":[[1,0],[2,1]]`)
}

func TestDeployFitsARestrictedNamespace(t *testing.T) {
	f := newFixture(t)
	label := []byte(`{"metadata": {"labels": {"pod-security.kubernetes.io/enforce": "restricted"}}}`)
	if _, err := f.api.CoreV1().Namespaces().Patch(t.Context(), "default", types.MergePatchType, label, metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
	p := f.as("admin")
	p.want(200, "/api/deploy", application())
	p.want(200, "/api/document?namespace=default&kind=deployments.apps&name=web", nil, "runAsNonRoot: true")
}

func TestWorkloadActions(t *testing.T) {
	f := newFixture(t)
	p := f.as("admin")
	const pods = `selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: %s}]}}`
	uid := f.create(fmt.Sprintf(`{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {`+pods+`}}`, "v2"))
	for revision, image := range map[int]string{1: "v1", 2: "v2"} {
		f.create(fmt.Sprintf(`{apiVersion: apps/v1, kind: ReplicaSet, metadata: {name: web-%d, labels: {a: b}, annotations: {deployment.kubernetes.io/revision: "%d"},
  ownerReferences: [{apiVersion: apps/v1, kind: Deployment, name: web, uid: %s, controller: true}]}, spec: {`+pods+`}}`, revision, revision, uid, image))
	}
	act := func(verb string, revision int) object {
		return object{"kind": "deployments.apps", "namespace": "default", "name": "web", "uid": uid, "verb": verb, "replicas": 3, "revision": revision}
	}
	const ref = "?kind=deployments.apps&namespace=default&name=web"
	p.want(200, "/api/revisions"+ref, nil, `[{"number":2,`, `"images":["v1"]}]`)
	p.want(409, "/api/act", act("rollback", 7), "revision 7")
	p.want(400, "/api/act", act("drain", 0))
	for _, verb := range []string{"rollback", "scale", "restart"} {
		p.want(200, "/api/act", act(verb, 1))
	}
	p.want(200, "/api/object"+ref, nil, `"image":"v1"`, `"replicas":3`, "restartedAt")

	stale := act("delete", 0)
	stale["uid"] = "of an earlier object"
	p.want(409, "/api/act", stale)
	p.want(200, "/api/act", act("delete", 0))
	p.want(404, "/api/object"+ref, nil, "NotFound")
}

func TestDrain(t *testing.T) {
	f := newFixture(t)
	p := f.as("admin")
	request := object{"kind": "nodes", "name": "node", "verb": "drain", "uid": f.create(`{apiVersion: v1, kind: Node, metadata: {name: node}}`)}
	f.create(`{apiVersion: v1, kind: Pod, metadata: {name: alone}, spec: {nodeName: node, terminationGracePeriodSeconds: 0, containers: [{name: c, image: i}]}}`)
	p.want(409, "/api/act", request, "is cordoned, but not empty", "default/alone")
	request["force"] = true
	p.want(200, "/api/act", request)
	p.want(404, "/api/object?kind=pods&namespace=default&name=alone", nil)
	p.want(200, "/api/object?kind=nodes&name=node", nil, `"unschedulable":true`)
	request["verb"] = "uncordon"
	p.want(200, "/api/act", request)
	if node := p.want(200, "/api/object?kind=nodes&name=node", nil); strings.Contains(node, `"unschedulable":true`) {
		t.Errorf("the node is still cordoned: %s", node)
	}
}

func TestMap(t *testing.T) {
	f := newFixture(t)
	p := f.as("admin")
	f.createConfigMap("used")
	f.create(`{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: budget}, spec: {selector: {matchLabels: {a: b}}}}`)
	for i := range 14 {
		f.create(fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: p%d, labels: {a: b}}, spec: {containers: [{name: c, image: i, envFrom: [
  {configMapRef: {name: used}}, {secretRef: {name: lost}}, {secretRef: {name: spare, optional: true}}]}]}}`, i))
	}
	_, err := f.api.CoreV1().Pods("default").Patch(t.Context(), "p9", types.MergePatchType, []byte(`{"status": {"phase": "Failed"}}`), metav1.PatchOptions{}, "status")
	f.must(err)

	const path = "/api/map?namespace=default&kind="
	if text := p.want(200, path+"pods&name=p0", nil, `"name":"used","column":1`, `"name":"lost","status":"Missing"`); strings.Contains(text, "spare") {
		t.Errorf("an optional Secret is reported as missing: %s", text)
	}
	// A column holds 12 objects, and the one that fails is among them.
	p.want(200, path+"configmaps&name=used", nil, `"omitted":2`, `"name":"p9","status":"Failed","tone":"bad","column":-1`)
	p.want(200, path+"poddisruptionbudgets.policy&name=budget", nil, `"selector":"a=b"`, `"name":"p9","status":"Failed","tone":"bad","column":1`)
}
