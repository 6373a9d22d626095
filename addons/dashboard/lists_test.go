package dashboard

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/addons/dashboard/internal/table"
	"github.com/xebec-io/xebec/internal/testing/waittest"
)

const configMaps = "kind=configmaps&namespace=default"

func (f *fixture) createConfigMap(name string) string {
	return f.create(`{apiVersion: v1, kind: ConfigMap, metadata: {name: ` + name + `}}`)
}

func TestListSendsOnlyTheWindow(t *testing.T) {
	f := newFixture(t)
	var group errgroup.Group
	group.SetLimit(16)
	for i := range 300 { // more than the first page
		group.Go(func() error {
			_, err := f.api.CoreV1().ConfigMaps("default").Create(t.Context(), &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint("c", i)}}, metav1.CreateOptions{})
			return err
		})
	}
	f.must(group.Wait())
	p := f.as("admin")
	rows := p.list(configMaps, table.View{Sort: "-Name", Offset: 1, Limit: 2})
	if total := rows.awaitNames("c298", "c297").Data.Total; total != 300 {
		t.Errorf("the total is %d", total)
	}
	f.createConfigMap("c1000")
	rows.awaitNames("c299", "c298")
	f.must(f.api.CoreV1().ConfigMaps("default").Delete(t.Context(), "c298", metav1.DeleteOptions{}))
	rows.awaitNames("c299", "c297")
	f.must(rows.conn.WriteJSON(table.View{Filter: "C100", Limit: 10}))
	rows.awaitNames("c100", "c1000")

	p.list("kind=nonsense", table.View{}).awaitError("NotFound")
	p.list("kind=pods&namespace=..", table.View{}).awaitError("Rejected")
	p.list("kind=pods&labels=%3D%3D%3D", table.View{}).awaitError("Rejected")
}

func TestListSurvivesMasters(t *testing.T) {
	f := newFixture(t)
	p := f.as("admin")
	uid := f.createConfigMap("a")
	rows := p.list(configMaps, table.View{Limit: 10})
	rows.awaitNames("a")

	kill(f.masters[0])
	f.createConfigMap("b")
	rows.awaitNames("a", "b")

	// The other master fails too, and has compacted the missed changes when it is back.
	var down atomic.Bool
	var expired atomic.Bool
	down.Store(true)
	f.intercept.Store(new(func(w http.ResponseWriter, r *http.Request) bool {
		switch {
		case down.Load():
			w.WriteHeader(http.StatusServiceUnavailable)
		case r.FormValue("watch") == "true" && !expired.Swap(true):
			fmt.Fprint(w, `{"type": "ERROR", "object": {"kind": "Status", "code": 410, "reason": "Expired"}}`)
		default:
			return false
		}
		return true
	}))
	f.masters[1].CloseClientConnections()
	if stale := rows.awaitError("Unreachable"); len(stale.Data.Rows) != 2 {
		t.Errorf("during the outage the list has %d rows, want the old 2", len(stale.Data.Rows))
	}
	p.want(503, "/api/act", object{"verb": "delete", "kind": "configmaps", "namespace": "default", "name": "a", "uid": uid}, "Unreachable")
	f.must(f.api.CoreV1().ConfigMaps("default").Delete(t.Context(), "b", metav1.DeleteOptions{}))
	down.Store(false)
	rows.awaitNames("a")
}

func TestWriteIsNotRepeatedOnAnotherMaster(t *testing.T) {
	f := newFixture(t)
	p := f.as("admin")
	uid := f.createConfigMap("a")
	var deletes atomic.Int32
	f.intercept.Store(new(func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodDelete && deletes.Add(1) == 1 {
			_ = f.masters[0].Config.Close() // It may have taken effect.
			return true
		}
		return false
	}))
	request := object{"verb": "delete", "kind": "configmaps", "namespace": "default", "name": "a", "uid": uid}
	p.want(502, "/api/act", request, "Unreachable")
	if n := deletes.Load(); n != 1 {
		t.Errorf("the masters got %d deletions", n)
	}
	p.want(200, "/api/act", request)
}

func TestPermissions(t *testing.T) {
	f := newFixture(t)
	f.createConfigMap("a")
	f.create(`{apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {name: r}, rules: [{apiGroups: [""], resources: [configmaps], verbs: [list]}]}`)
	f.create(`{apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: r}, roleRef: {kind: Role, name: r}, subjects: [{kind: User, name: alice}]}`)
	p := f.as("alice")
	var access struct{ Cluster, Namespace object }
	waittest.UntilTrue(f, "the role is in effect", func() bool {
		p.decode(p.want(200, "/api/access?namespace=default", nil, `"namespaces":[]`, `"id":"deployments.apps"`), &access)
		return strings.Contains(fmt.Sprint(access.Namespace), "configmaps")
	})
	if strings.Contains(fmt.Sprint(access.Cluster), "configmaps") {
		t.Errorf("a namespace's rule counts for the cluster: %v", access.Cluster)
	}
	p.list(configMaps, table.View{}).awaitNames("a") // without permission to watch
	p.list("kind=configmaps", table.View{}).awaitError("Forbidden")
}

func TestRevokedPermissionEmptiesTheList(t *testing.T) {
	f := newFixture(t)
	f.createConfigMap("a")
	rows := f.as("admin").list(configMaps, table.View{})
	rows.awaitNames("a")
	f.intercept.Store(new(func(_ http.ResponseWriter, r *http.Request) bool {
		r.Header.Set("Authorization", "Bearer alice")
		return false
	}))
	f.masters[0].CloseClientConnections()
	if left := rows.awaitError("Forbidden").Data.Rows; len(left) > 0 {
		t.Errorf("rows are left: %v", left)
	}
}

func TestAddonsThatAreOff(t *testing.T) {
	f := newFixture(t)
	f.create(`{apiVersion: v1, kind: Node, metadata: {name: node}, status: {allocatable: {cpu: 2, memory: 1Ki}}}`)
	f.create(`{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {nodeName: node, containers: [{name: c, image: i, resources: {requests: {cpu: 500m}}}]}}`)
	p := f.as("admin")
	p.want(501, "/api/alerts", nil, "Disabled")
	p.want(501, "/api/chart?query=up&range=1h", nil, "Disabled")
	p.want(400, "/api/chart?query=up&range=soon", nil)
	logs, err := p.dial("log-search?source=containers")
	f.must(err)
	list{f, logs}.awaitError("Disabled")
	if text := p.want(200, "/api/capacity", nil, `"total":{"cpu":2,"memory":1024}`, `"requested":{"cpu":0.5,`); strings.Contains(text, "used") {
		t.Errorf("usage is reported without metrics: %s", text)
	}
}
