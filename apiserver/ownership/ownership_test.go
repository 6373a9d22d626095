package ownership

import (
	"slices"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver/registry"
)

// The schema covers every served kind and all its fields, so each object gets managedFields and can
// be applied.
func TestEveryKind(t *testing.T) {
	resources := registry.All(registry.Options{})
	l := New(registry.NewTable(resources))
	for _, r := range resources {
		if len(r.Verbs) > 0 && !slices.Contains(r.Verbs, "get") { // an action, nothing that is kept
			continue
		}
		part := Part{GroupVersionKind: r.GroupVersion().WithKind(r.Kind)}
		obj := r.New()
		obj.SetName("x")
		obj.SetLabels(map[string]string{"a": "b"})
		if r.Default != nil {
			r.Default(obj)
		}
		l.Update(part, nil, obj, "ann")
		if entries := obj.GetManagedFields(); len(entries) != 1 || !strings.Contains(entries[0].FieldsV1.String(), `"f:a":{}`) {
			t.Errorf("%s/%s: the account of a new object is %v", r.GroupVersion(), r.Kind, entries)
		}
		wish := map[string]any{"apiVersion": r.GroupVersion().String(), "kind": r.Kind, "metadata": map[string]any{"name": "x", "labels": map[string]any{"a": "c"}}}
		if _, err := l.Apply(part, obj, wish, "bob", false); err == nil || !strings.Contains(err.Error(), `conflict with "ann"`) {
			t.Errorf("%s/%s: apply what belongs to ann: %v", r.GroupVersion(), r.Kind, err)
		}
		applied, err := l.Apply(part, obj, wish, "bob", true)
		if err != nil || applied.GetLabels()["a"] != "c" {
			t.Errorf("%s/%s: apply by force: %v, error %v", r.GroupVersion(), r.Kind, applied, err)
		}
	}
}

// An event may be written as v1 and as events.k8s.io/v1: its managers are kept across both.
func TestVersions(t *testing.T) {
	resources := registry.All(registry.Options{})
	l := New(registry.NewTable(resources))
	var rows []*registry.Resource
	for _, r := range resources {
		if r.Kind == "Event" {
			rows = append(rows, r)
		}
	}
	if len(rows) != 2 {
		t.Fatalf("there are %d kinds of events", len(rows))
	}
	for i, first := range rows {
		second := rows[1-i]
		old := first.New()
		old.SetName("x")
		old.SetUID("1")
		old.SetLabels(map[string]string{"a": "b"})
		l.Update(Part{GroupVersionKind: first.GroupVersion().WithKind("Event")}, nil, old, "ann")
		before := second.New()
		before.SetName("x")
		before.SetUID("1")
		before.SetLabels(old.GetLabels())
		before.SetManagedFields(old.GetManagedFields())
		obj := before.DeepCopyObject().(registry.Object)
		obj.SetAnnotations(map[string]string{"c": "d"})
		l.Update(Part{GroupVersionKind: second.GroupVersion().WithKind("Event")}, before, obj, "bob")
		if got := managers(obj); got != "ann bob" {
			t.Errorf("%s, then %s: the managers are %q", first.GroupVersion(), second.GroupVersion(), got)
		}
	}
}

func managers(obj metav1.Object) string {
	var names []string
	for _, e := range obj.GetManagedFields() {
		names = append(names, e.Manager)
	}
	return strings.Join(names, " ")
}
