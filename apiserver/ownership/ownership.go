// Package ownership is the field manager: it tracks in metadata.managedFields which manager set
// each field of an object. Server-side apply uses this to detect conflicts and to remove the fields
// that a manager no longer applies.
//
// The rules come from k8s.io/apimachinery/pkg/util/managedfields, and the list types (map, set or
// atomic) from the schema of client-go's apply configurations. A [Ledger] connects both to the
// resources of the registry.
package ownership

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/managedfields"
	"k8s.io/client-go/applyconfigurations"

	"github.com/xebec-io/xebec/api/scheme"
	"github.com/xebec-io/xebec/api/semantic"
	"github.com/xebec-io/xebec/apiserver/registry"
)

// Untyped is an object whose Go type does not tell its fields.
type Untyped interface {
	registry.Object
	// Whole is the object as JSON decodes it. It shares memory with the object: read only.
	Whole() map[string]any
	// SetWhole is the way back. The map becomes the object's.
	SetWhole(map[string]any) error
}

// Part is what a request changes: a kind of objects, or a subresource of it.
type Part struct {
	schema.GroupVersionKind
	Subresource string
}

// managerKey identifies a field manager. A changed CRD has a new row, and so a new manager.
type managerKey struct {
	row  *registry.Resource // nil for a Scale
	part Part
}

// fieldManager is the library's field manager for one resource or subresource.
type fieldManager struct {
	*managedfields.FieldManager
	types managedfields.TypeConverter
}

// Ledger maintains the managedFields of objects. It is safe for concurrent use.
type Ledger struct {
	versions versions
	types    func() managedfields.TypeConverter // lazy, because parsing the schema is slow

	mu       sync.Mutex // guards managers
	managers map[managerKey]*fieldManager

	creations, changes *memory
}

// New returns a Ledger for the objects of the table's kinds.
func New(table *registry.Table) *Ledger {
	l := &Ledger{
		versions:  versions{Scheme: scheme.Scheme, table: table},
		types:     sync.OnceValue(func() managedfields.TypeConverter { return applyconfigurations.NewTypeConverter(scheme.Scheme) }),
		managers:  map[managerKey]*fieldManager{},
		creations: newMemory(),
		changes:   newMemory(),
	}
	table.Subscribe(func(view *registry.View) {
		l.mu.Lock()
		defer l.mu.Unlock()
		maps.DeleteFunc(l.managers, func(k managerKey, _ *fieldManager) bool { return k.row != nil && !view.Has(k.row) })
	})
	return l
}

// Prepare parses the built-in schema, which would otherwise slow down the first write.
func (l *Ledger) Prepare() { l.types() }

func (l *Ledger) manager(p Part) (*fieldManager, error) {
	key := managerKey{l.versions.table.View().Kind(p.GroupVersionKind), p}
	l.mu.Lock()
	m := l.managers[key]
	l.mu.Unlock()
	if m != nil {
		return m, nil
	}
	// The lock is not held, so that other kinds do not wait for the types of a large custom kind.
	var types managedfields.TypeConverter
	if p.Kind == "Scale" { // no apply configuration has it; it has no lists either, so that its schema follows from the object
		types = managedfields.NewDeducedTypeConverter()
	} else {
		var err error
		if types, err = l.typesOf(p.GroupVersionKind, key.row); err != nil {
			return nil, err
		}
	}
	library, err := managedfields.NewDefaultFieldManager(types, l.versions, l.versions, l.versions, p.GroupVersionKind, p.GroupVersion(), p.Subresource, ignored(p, key.row))
	if err != nil {
		return nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	m = &fieldManager{library, types}
	if key.row == nil || l.versions.table.View().Has(key.row) { // it may have been removed meanwhile
		l.managers[key] = m
	}
	return m, nil
}

// Update makes manager the owner of the fields in which obj differs from old, which is nil for a
// create. As in Kubernetes, an object that does not fit the schema keeps its managedFields.
func (l *Ledger) Update(p Part, old, obj registry.Object, manager string) {
	obj.GetObjectKind().SetGroupVersionKind(p.GroupVersionKind)
	defer obj.GetObjectKind().SetGroupVersionKind(schema.GroupVersionKind{})
	if old != nil && l.recall(p, old, obj, manager) {
		return
	}
	if old != nil || obj.GetManagedFields() != nil {
		l.compare(p, old, obj, manager)
		return
	}
	shape, ok := l.creations.shape(obj)
	if !ok {
		l.compare(p, nil, obj, manager)
		return
	}
	key := occasion{p, shape}
	entries, known := l.creations.get(key)
	if !known {
		l.compare(p, nil, obj, manager)
		l.creations.put(key, slices.Clone(obj.GetManagedFields()))
		return
	}
	entries = slices.Clone(entries)
	for i := range entries { // there is one, unless the object says nothing
		entries[i].Manager, entries[i].Time = manager, new(metav1.Now())
	}
	obj.SetManagedFields(entries)
}

// compare is the slow path of Update. obj must have its kind set.
func (l *Ledger) compare(p Part, old, obj registry.Object, manager string) {
	before, err := l.named(p, old)
	if err != nil {
		return
	}
	m, err := l.manager(p)
	if err != nil {
		return
	}
	if _, err := m.Update(before, obj, manager); err != nil {
		obj.SetManagedFields(before.GetManagedFields())
	}
}

// Apply is server-side apply: it merges a manager's configuration into old, which may be nil.
// Without force, changing another manager's fields is a Conflict error that names the owners.
func (l *Ledger) Apply(p Part, old registry.Object, wish map[string]any, manager string, force bool) (registry.Object, error) {
	before, err := l.named(p, old)
	if err != nil {
		return nil, err
	}
	m, err := l.manager(p)
	if err != nil {
		return nil, err
	}
	after, err := m.Apply(before, &unstructured.Unstructured{Object: wish}, manager, force)
	if err != nil {
		return nil, err
	}
	obj, err := l.versions.typed(after, p.GroupVersionKind)
	if err != nil {
		return nil, err
	}
	obj.GetObjectKind().SetGroupVersionKind(schema.GroupVersionKind{})
	return obj, nil
}

// named returns obj with its kind set, or an empty object for nil.
func (l *Ledger) named(p Part, obj registry.Object) (registry.Object, error) {
	if obj == nil {
		fresh, err := l.versions.New(p.GroupVersionKind)
		if err != nil {
			return nil, err
		}
		return asObject(fresh)
	}
	return registry.Named(obj, p.GroupVersionKind), nil
}

// Settle reverts the timestamps in managedFields if nothing else has changed, so that a no-op
// update writes nothing.
func Settle(obj, old registry.Object) {
	now, before := obj.GetManagedFields(), old.GetManagedFields()
	moved := false
	same := slices.EqualFunc(now, before, func(a, b metav1.ManagedFieldsEntry) bool {
		moved = moved || !a.Time.Equal(b.Time)
		a.Time, b.Time = nil, nil
		return semantic.Equal(a, b)
	})
	if !same || !moved {
		return
	}
	obj.SetManagedFields(before)
	if !semantic.Equal(obj, old) {
		obj.SetManagedFields(now)
	}
}

// versions converts objects for the library: between the versions of a kind, which meet in the form that is stored.
type versions struct {
	*runtime.Scheme
	table *registry.Table
}

// New returns an empty object with its kind set.
func (v versions) New(kind schema.GroupVersionKind) (runtime.Object, error) {
	if row := v.table.View().Kind(kind); row != nil {
		obj := row.New()
		obj.GetObjectKind().SetGroupVersionKind(kind)
		return obj, nil
	}
	obj, err := v.Scheme.New(kind)
	if err != nil {
		return nil, err
	}
	obj.GetObjectKind().SetGroupVersionKind(kind)
	return obj, nil
}

// ConvertToVersion returns in as the same kind of another version. The library forgets managers of versions that are not served.
func (v versions) ConvertToVersion(in runtime.Object, target runtime.GroupVersioner) (runtime.Object, error) {
	from := in.GetObjectKind().GroupVersionKind()
	version, ok := target.(schema.GroupVersion)
	if !ok {
		return nil, fmt.Errorf("%v is not one version", target)
	}
	if from.GroupVersion() == version {
		return in, nil
	}
	to := version.WithKind(from.Kind)
	view := v.table.View()
	source, wanted := view.Kind(from), view.Kind(to)
	if source == nil || wanted == nil || source.Prefix != wanted.Prefix {
		return nil, runtime.NewNotRegisteredErrForKind(v.Name(), to)
	}
	obj, err := v.typed(in, from)
	if err != nil {
		return nil, err
	}
	if obj, err = registry.Convert(obj, source, wanted); err != nil {
		return nil, err
	}
	obj.GetObjectKind().SetGroupVersionKind(to)
	return obj, nil
}

// typed is an object as a value of its kind's Go type.
func (v versions) typed(obj runtime.Object, kind schema.GroupVersionKind) (registry.Object, error) {
	generic, ok := obj.(*unstructured.Unstructured)
	if !ok {
		return asObject(obj)
	}
	fresh, err := v.New(kind)
	if err != nil {
		return nil, err
	}
	if untyped, ok := fresh.(Untyped); ok {
		err = untyped.SetWhole(generic.Object)
	} else {
		err = runtime.DefaultUnstructuredConverter.FromUnstructured(generic.Object, fresh)
	}
	if err != nil {
		return nil, err
	}
	return asObject(fresh)
}

func asObject(obj runtime.Object) (registry.Object, error) {
	o, ok := obj.(registry.Object)
	if !ok {
		return nil, errors.New("an object without metadata has no managers")
	}
	return o, nil
}
