package dashboard

import (
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/addons/dashboard/internal/cluster"
	"github.com/xebec-io/xebec/internal/apis/historyapi"
)

// planUndo plans to undo the first change of a timeline, and returns the request that confirms it.
func (p page) planUndo(query string, texts ...string) object {
	p.Helper()
	var changes historyapi.Changes
	if p.decode(p.want(200, "/api/timeline?"+query, nil), &changes); len(changes.Items) == 0 {
		p.Fatalf("%s has no changes", query)
	}
	var plan cluster.UndoPlan
	p.decode(p.want(200, "/api/undo-plan", object{"change": changes.Items[0]}, texts...), &plan)
	return object{"change": changes.Items[0], "digest": plan.Digest}
}

func TestUndoAppliesOnlyTheConfirmedPlan(t *testing.T) {
	f := newFixture(t)
	p := f.as("admin")
	const ref = "kind=configmaps&namespace=default&name=c"
	uid := f.create(`{apiVersion: v1, kind: ConfigMap, metadata: {name: c}, data: {a: one}}`)
	p.want(200, "/api/apply", p.edit("configmaps", "c", "a: one", "a: two"))
	stale := p.planUndo(ref, `"old":"two","new":"one"`)
	p.want(200, "/api/apply", p.edit("configmaps", "c", "a: two", "a: three"))
	p.want(409, "/api/undo", stale, "plan has changed")
	p.want(400, "/api/undo", object{}, "revision")

	p.want(200, "/api/undo", p.planUndo(ref, `"old":"three","new":"two"`), "{}")
	p.want(200, "/api/act", object{"kind": "configmaps", "namespace": "default", "name": "c", "uid": uid, "verb": "delete"})
	p.want(200, "/api/undo", p.planUndo(ref, `"action":"create"`), "{}")
	p.want(200, "/api/object?"+ref, nil, `"a":"two"`)
}

func TestUndoOfANamespaceUpdateLeavesItsContent(t *testing.T) {
	f := newFixture(t)
	p := f.as("admin")
	p.want(200, "/api/apply", p.edit("namespaces", "default", "labels:", "labels:\n    team: a"))
	p.want(200, "/api/create", object{"namespace": "default", "yaml": "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: later}"})
	p.want(200, "/api/undo", p.planUndo("kind=namespaces&name=default", "labels.team"), "{}")
	_, err := f.api.CoreV1().ConfigMaps("default").Get(t.Context(), "later", metav1.GetOptions{})
	f.must(err)
}

func TestTimelineKeepsSecretsAndPermissions(t *testing.T) {
	f := newFixture(t)
	f.create(`{apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {name: r}, rules: [{apiGroups: [""], resources: [configmaps], verbs: [get, list]}]}`)
	f.create(`{apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: r}, roleRef: {kind: Role, name: r}, subjects: [{kind: User, name: alice}]}`)
	f.create(`{apiVersion: v1, kind: ConfigMap, metadata: {name: c}, data: {a: one}}`)
	f.create(`{apiVersion: v1, kind: Secret, metadata: {name: s}, stringData: {a: one}}`)
	admin, alice := f.as("admin"), f.as("alice")
	admin.want(200, "/api/apply", admin.edit("configmaps", "c", "a: one", "a: two"))
	admin.want(200, "/api/apply", admin.edit("secrets", "s", "(hidden)", "dHdv"))

	const hidden = `"old":"(hidden)","new":"(hidden)"`
	admin.want(200, "/api/timeline?secrets=true", nil, hidden)
	alice.want(403, "/api/undo", admin.planUndo("kind=secrets", hidden))
	if text := alice.want(200, "/api/timeline?namespace=default", nil, `"restricted":true`); strings.Contains(text, "Secret") {
		t.Errorf("alice sees a Secret: %s", text)
	}
	alice.want(403, "/api/timeline?namespace=kube-system&kind=configmaps", nil)
	alice.want(200, "/api/undo", alice.planUndo("namespace=default"), "1 of 1 step failed", "forbidden")
}
