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
	// Rows are all resources. Aggregated (remote) ones are not found by the lookup methods.
	Rows       []*Resource
	byResource map[schema.GroupVersionResource]*Resource
	byKind     map[schema.GroupVersionKind]*Resource
	byName     map[schema.GroupResource]*Resource
}

// NewTable returns a table of these rows.
func NewTable(rows []*Resource) *Table {
	t := &Table{subscribers: new([]func(*View))}
	t.view.Store(newView(rows))
	return t
}

func newView(rows []*Resource) *View {
	v := &View{Rows: rows, byResource: map[schema.GroupVersionResource]*Resource{}, byKind: map[schema.GroupVersionKind]*Resource{}, byName: map[schema.GroupResource]*Resource{}}
	for _, r := range rows { // if two have the same name, the first wins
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

// View returns the table as it is now.
func (t *Table) View() *View { return t.view.Load() }

// Resource returns the row that a path names, or nil.
func (v *View) Resource(name schema.GroupVersionResource) *Resource { return v.byResource[name] }

// Named returns a row of a resource in any version, or nil.
func (v *View) Named(name schema.GroupResource) *Resource { return v.byName[name] }

// Kind returns the row of a kind, or nil.
func (v *View) Kind(kind schema.GroupVersionKind) *Resource { return v.byKind[kind] }

// Has reports whether a row is in the table.
func (v *View) Has(r *Resource) bool { return v.byResource[r.GroupVersion().WithResource(r.Name)] == r }

// Subscribe calls f with the current view, and with each new one before Replace returns. Caches use
// it to release what they hold for removed resources. f must be quick and must not call Replace.
func (t *Table) Subscribe(f func(*View)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	*t.subscribers = append(*t.subscribers, f)
	f(t.View())
}

// Replace atomically removes the resources in old and adds those in rows.
func (t *Table) Replace(old, rows []*Resource) {
	t.mu.Lock()
	defer t.mu.Unlock()
	kept := slices.DeleteFunc(slices.Clone(t.View().Rows), func(r *Resource) bool { return slices.Contains(old, r) })
	view := newView(append(kept, rows...))
	t.view.Store(view)
	for _, f := range *t.subscribers {
		f(view)
	}
}
