package cluster

import (
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/kubectl/pkg/cmd/util"
	"k8s.io/kubectl/pkg/polymorphichelpers"
)

// A DaemonSet runs a pod on each node, including a new one, and can be updated and rolled back.
func TestDaemonSet(t *testing.T) {
	c := start(t)
	c.node("one", "1")
	c.node("two", "1")
	kind := appsv1.SchemeGroupVersion.WithKind("DaemonSet").GroupKind()
	api := c.AppsV1().DaemonSets("default")
	like := newDeployment("agent", "agent:1", 1)
	set := &appsv1.DaemonSet{ObjectMeta: like.ObjectMeta, Spec: appsv1.DaemonSetSpec{Selector: like.Spec.Selector, Template: like.Spec.Template}}
	if _, err := api.Create(c.ctx, set, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	everywhere := func(image string, nodes ...string) {
		t.Helper()
		c.await("a pod of "+image+" on every node", func() (bool, any) {
			images, on := c.images("agent")
			ok := images[image] == len(nodes) && len(images) == 1
			for _, node := range nodes {
				ok = ok && on[node] == 1
			}
			return ok, []any{images, on}
		})
		rolledOut(c, kind, "agent", api.Get)
	}
	everywhere("agent:1", "one", "two")
	c.node("three", "1")
	everywhere("agent:1", "one", "two", "three")

	patch := `{"spec":{"template":{"spec":{"containers":[{"name":"app","image":"agent:2"}]}}}}`
	if _, err := api.Patch(c.ctx, "agent", types.StrategicMergePatchType, []byte(patch), metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
	everywhere("agent:2", "one", "two", "three")

	history, err := polymorphichelpers.HistoryViewerFor(kind, c)
	if err != nil {
		t.Fatal(err)
	}
	if text, err := history.ViewHistory("default", "agent", 1); err != nil || !strings.Contains(text, "agent:1") {
		t.Errorf("revision 1 is %q, %v", text, err)
	}
	back, err := polymorphichelpers.RollbackerFor(kind, c)
	if err != nil {
		t.Fatal(err)
	}
	current, err := api.Get(c.ctx, "agent", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if message, err := back.Rollback(current, nil, 0, util.DryRunNone); err != nil || message != "rolled back" {
		t.Fatalf("rollback: %q, %v", message, err)
	}
	everywhere("agent:1", "one", "two", "three")
}
