package registry

import (
	"slices"
	"sync"
	"sync/atomic"

	"k8s.io/apimachinery/pkg/runtime/schema"
)

// Table is the set of served resources: the built-in ones, followed by custom and aggregated ones,
// which come and go. It is safe for concurrent use.
type Table struct {
	mu          sync.Mutex     // serializes changes and guards subscribers
	subscribers *[]func(*View) // a pointer keeps Table comparable, as it was released
	view        atomic.Pointer[View]
}

// View is an immutable snapshot of the table.
type View struct {
	// Rows lists all resources. The lookup methods do not find aggregated (remote) ones.
	Rows       []*Resource
	byResource map[schema.GroupVersionResource]*Resource
	byKind     map[schema.GroupVersionKind]*Resource
	byName     map[schema.GroupResource]*Resource
}

// NewTable returns a table of the given resources.
func NewTable(resources []*Resource) *Table {
	t := &Table{subscribers: new([]func(*View))}
	t.view.Store(newView(resources))
	return t
}

func newView(resources []*Resource) *View {
	v := &View{Rows: resources, byResource: map[schema.GroupVersionResource]*Resource{}, byKind: map[schema.GroupVersionKind]*Resource{}, byName: map[schema.GroupResource]*Resource{}}
	for _, r := range resources { // if two have the same name, the first wins
		if r.Remote {
			continue
		}
		if key := r.GroupVersion().WithResource(r.Name); v.byResource[key] == nil {
			v.byResource[key] = r
		}
		if key := r.GroupVersion().WithKind(r.Kind); v.byKind[key] == nil {
			v.byKind[key] = r
		}
		if key := (schema.GroupResource{Group: r.Group, Resource: r.Name}); v.byName[key] == nil {
			v.byName[key] = r
		}
	}
	return v
}

// View returns the current snapshot of the table.
func (t *Table) View() *View { return t.view.Load() }

// Resource returns the resource with a group, version and name, or nil.
func (v *View) Resource(name schema.GroupVersionResource) *Resource { return v.byResource[name] }

// Named returns the named resource in any version, or nil.
func (v *View) Named(name schema.GroupResource) *Resource { return v.byName[name] }

// Kind returns the resource for a kind, or nil.
func (v *View) Kind(kind schema.GroupVersionKind) *Resource { return v.byKind[kind] }

// Has reports whether a resource is in the table.
func (v *View) Has(r *Resource) bool { return v.byResource[r.GroupVersion().WithResource(r.Name)] == r }

// Subscribe calls f with the current view, and with each new one before Replace returns. Caches use
// it to release what they hold for removed resources. f must be quick and must not call Replace.
func (t *Table) Subscribe(f func(*View)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	*t.subscribers = append(*t.subscribers, f)
	f(t.View())
}

// Replace atomically removes the resources in old and adds those in resources.
func (t *Table) Replace(old, resources []*Resource) {
	t.mu.Lock()
	defer t.mu.Unlock()
	kept := slices.DeleteFunc(slices.Clone(t.View().Rows), func(r *Resource) bool { return slices.Contains(old, r) })
	view := newView(append(kept, resources...))
	t.view.Store(view)
	for _, f := range *t.subscribers {
		f(view)
	}
}
