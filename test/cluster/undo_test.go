package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/client"
	"github.com/xebec-io/xebec/internal/apis/historyapi"
	"github.com/xebec-io/xebec/internal/apis/undo"
	"github.com/xebec-io/xebec/internal/testing/charttest"
	"github.com/xebec-io/xebec/test/internal/undotest"
)

func TestUndoGivesTheEarlierState(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) { undotest.Run(t, c.Rest, 1, 12, func() {}) })
}

// undo takes back the last change of RESOURCE/NAME, or all since a time, and compares the steps and
// remarks with the beginnings in want.
func (c *cluster) undo(as *rest.Config, target string, to time.Time, want ...string) {
	c.t.Helper()
	time.Sleep(5 * time.Second)
	client, plan, err := c.planUndo(as, target, to)
	if err != nil {
		c.t.Fatal(err)
	}
	var got []string
	for _, s := range plan.Steps {
		got = append(got, fmt.Sprint(s.Action, " ", s.Object, " ", s.Notes, s.Fields))
	}
	remarks, _ := client.Apply(c.ctx, plan)
	for _, r := range remarks {
		got = append(got, r.Object.String()+": "+r.Text)
	}
	for i := range max(len(got), len(want)) {
		if len(got) != len(want) || !strings.HasPrefix(got[i], want[i]) {
			c.t.Fatalf("undo %s:\n got %q\nwant %q", target, got, want)
		}
	}
	time.Sleep(5 * time.Second)
}

func (c *cluster) planUndo(as *rest.Config, target string, to time.Time) (*undo.Client, *undo.Plan, error) {
	resource, name, _ := strings.Cut(target, "/")
	r := schema.ParseGroupResource(resource)
	client, err := undo.New(as)
	if err != nil {
		c.t.Fatal(err)
	}
	plan, err := client.Plan(c.ctx, undo.Request{Target: historyapi.Object{Group: r.Group, Resource: r.Resource, Namespace: "default", Name: name}, To: to})
	return client, plan, err
}

// createYAML also gives the controllers time to react.
func (c *cluster) createYAML(path, manifest string) {
	c.t.Helper()
	text, err := yaml.YAMLToJSON([]byte(manifest))
	if err != nil {
		c.t.Fatal(err)
	}
	c.create(path, string(text))
	time.Sleep(2 * time.Second)
}

func (c *cluster) wantField(path, field string, want any) {
	c.t.Helper()
	if got, _, _ := unstructured.NestedFieldNoCopy(c.get(path).Object, strings.Split(field, ".")...); fmt.Sprint(got) != fmt.Sprint(want) {
		c.t.Errorf("%s of %s is %v, want %v", field, path, got, want)
	}
}

func TestUndoOfKinds(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		create := c.createYAML
		c.node("node-1", "4")
		create("/apis/rbac.authorization.k8s.io/v1/namespaces/default/rolebindings", "{metadata: {name: t}, roleRef: {kind: ClusterRole, name: edit}, subjects: [{kind: User, name: tenant}]}")
		tenant := client.InProcess(c.Handler(), &authn.User{Name: "tenant", Groups: []string{authn.Authenticated}})

		t.Log("an undo is undone, and leaves pods to their controller")
		create(deploymentsPath, workload("web", "", ""))
		c.patch(deploymentsPath+"/web", `{"metadata": {"annotations": {"meta.helm.sh/release-name": "shop"}}}`)
		c.patch(deploymentsPath+"/web/scale", `{"spec": {"replicas": 3}}`)
		for _, replicas := range []int{1, 3} {
			c.undo(tenant, "deployments.apps/web", lastChange, "update deployment/web [the next `helm upgrade`")
			c.wantField(deploymentsPath+"/web", "status.replicas", replicas)
		}
		c.delete(deploymentsPath + "/web")
		c.undo(tenant, "deployments.apps/web", lastChange, "create deployment/web")

		t.Log("a tenant gets a volume back, but not one that is gone")
		create("/api/v1/persistentvolumes", "{metadata: {name: v}, spec: {accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, hostPath: {path: /v}}}")
		create(claimsPath, "{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}")
		for _, user := range []*rest.Config{tenant, c.Rest, tenant} {
			c.delete(claimsPath + "/data")
			c.undo(user, "persistentvolumeclaims/data", lastChange, "create persistentvolumeclaim/data")
			c.wantField("/api/v1/persistentvolumes/v", "spec.claimRef.uid", c.get(claimsPath+"/data").GetUID())
		}
		c.delete(claimsPath + "/data")
		time.Sleep(time.Second)
		create(claimsPath, "{metadata: {name: data}, spec: {volumeName: v, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}")
		c.delete(claimsPath + "/data")
		c.undo(c.Rest, "persistentvolumeclaims/data", lastChange, "skip persistentvolumeclaim/data [its volume v belongs to another claim")
		c.delete("/api/v1/persistentvolumes/v")
		c.undo(c.Rest, "persistentvolumeclaims/data", lastChange, "skip persistentvolumeclaim/data [its volume v was deleted")

		t.Log("a claim outlives the StatefulSet that has adopted it, and comes back after a scale-down")
		create(claimsPath, "{metadata: {name: data-db-0}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}")
		create(statefulSetsPath, workload("db", "persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete, whenScaled: Delete}, "+
			"volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}],", ""))
		c.undo(tenant, "statefulsets.apps/db", lastChange, "skip statefulset/db [the older persistentvolumeclaim/data-db-0")
		c.patch(statefulSetsPath+"/db", `{"spec": {"replicas": 0}}`)
		c.undo(tenant, "statefulsets.apps/db", lastChange, "create persistentvolumeclaim/data-db-0", "update statefulset/db")

		t.Log("an address is taken, and a field is immutable")
		const service = "spec: {type: NodePort, clusterIP: 10.96.0.99, ports: [{port: 80, nodePort: 30099}]}}"
		create(servicesPath, "{metadata: {name: a}, "+service)
		c.delete(servicesPath + "/a")
		create(servicesPath, "{metadata: {name: b}, "+service)
		c.undo(tenant, "services/a", lastChange, "create service/a", "service/a: it gets", "service/a: it gets")
		create(configMapsPath, "{metadata: {name: m}, data: {k: old}}")
		c.patch(configMapsPath+"/m", `{"immutable": true, "data": {"k": "new"}}`)
		c.undo(tenant, "configmaps/m", lastChange, "replace configmap/m")
		c.wantField(configMapsPath+"/m", "data.k", "old")

		t.Log("a Job that has finished since does not run again")
		const template = "template: {spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}}}"
		create(jobsPath, "{metadata: {name: short}, spec: {activeDeadlineSeconds: 20, "+template)
		create(jobsPath, "{metadata: {name: long}, spec: {"+template)
		create(podsPath, "{metadata: {name: bare}, spec: {containers: [{name: c, image: i}]}}")
		then := time.Now().Add(-time.Second)
		c.patch(jobsPath+"/short", `{"metadata": {"labels": {"a": "b"}}}`)
		time.Sleep(time.Minute)
		c.deleteWith(jobsPath+"/short", "Background")
		c.deleteWith(jobsPath+"/long", "Background")
		c.delete(podsPath + "/bare")
		c.undo(tenant, "namespaces/default", then, "create pod/bare", "create job/long", "skip job/short [it had finished")
		c.undo(tenant, "namespaces/default", then, "skip job/short")
		c.wantField(jobsPath+"/long", "status.active", 1)

		t.Log("a definition comes back with its objects and their dependents, also when the command is repeated")
		const definitions, widgets = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", "/apis/example.com/v1/namespaces/default/widgets"
		const crd = "customresourcedefinitions.apiextensions.k8s.io/widgets.example.com"
		create(definitions, charttest.CRD("Widget"))
		create(widgets, "{apiVersion: example.com/v1, kind: Widget, metadata: {name: w}}")
		create(secretsPath, fmt.Sprintf("{metadata: {name: s, ownerReferences: [{apiVersion: example.com/v1, kind: Widget, name: w, uid: %s}]}}", c.get(widgets+"/w").GetUID()))
		time.Sleep(time.Minute)
		c.delete(definitions + "/widgets.example.com")
		time.Sleep(time.Minute)
		c.undo(tenant, "secrets/s", lastChange, "skip secret/s [its owner widget/w no longer exists")
		c.undo(c.Rest, crd, lastChange, "create customresourcedefinition/", "create secret/s", "create widget/w")
		c.undo(c.Rest, crd, lastChange)
		if owners := c.get(secretsPath + "/s").GetOwnerReferences(); len(owners) != 1 || owners[0].UID != c.get(widgets+"/w").GetUID() {
			t.Errorf("the Secret's owners are %v", owners)
		}

		t.Log("a node keeps its state, and a tenant gains no permission")
		c.patch(nodesPath+"/node-1", `{"spec": {"unschedulable": true}}`)
		c.undo(c.Rest, "nodes/node-1", lastChange, "update node/node-1 [] [spec.unschedulable: removed true]")
		create("/api/v1/namespaces/default/resourcequotas", "{metadata: {name: q}, spec: {hard: {pods: 99}}}")
		c.undo(tenant, "resourcequotas/q", lastChange, "delete resourcequota/q", `resourcequota/q: resourcequotas "q" is forbidden`)
	})
}
