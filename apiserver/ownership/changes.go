package ownership

import (
	"cmp"
	"reflect"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver/registry"
)

// maxManagers is the number of managedFields entries beyond which the managedfields library merges
// the oldest.
const maxManagers = 10

// updateFromMemo is the fast path of Update for an existing object, and reports whether it applied.
// TestRecallEqualsCompare checks that it equals the slow path.
//
// Apart from timestamps, the new managedFields depend only on the old ones, the manager, and the
// sets of added, changed and removed fields. Objects from one template undergo the same changes,
// and a lease the same change repeatedly, so the library's result is memoized. Decoding, comparing
// and encoding managedFields took over a third of a patch (BenchmarkUpdateStatus).
func (f *FieldManager) updateFromMemo(p Part, old, obj registry.Object, manager string) bool {
	if !memoizable(p, old, obj) {
		return false
	}
	entries := old.GetManagedFields()
	before, after := registry.Named(old, p.GroupVersionKind), registry.Named(obj, p.GroupVersionKind)
	before.SetManagedFields(nil)
	after.SetManagedFields(nil)
	key, vars, ok := f.changeKey(p, before, after, entries, manager)
	if !ok {
		return false
	}
	next, known := f.changes.get(key)
	if known {
		next, _ = renameEntries(next, vars.value) // placeholders are plain
	} else {
		// Clear the timestamps, so that the result shows which entry gets a new one.
		timeless := slices.Clone(entries)
		for i := range timeless {
			timeless[i].Time = nil
		}
		before.SetManagedFields(timeless)
		if dropEqualParts(before, after); !f.compare(p, before, after, manager) {
			return false
		}
		next = after.GetManagedFields()
		count := len(vars)
		if general, ok := renameEntries(next, vars.name); ok && len(vars) == count {
			f.changes.put(key, general)
		}
	}
	obj.SetManagedFields(withTimestamps(next, entries))
	return true
}

// memoizable reports whether the library would start from the old managedFields, and would look
// neither at their timestamps nor at another version of the object.
func memoizable(p Part, old, obj registry.Object) bool {
	entries, sent, version := old.GetManagedFields(), obj.GetManagedFields(), p.GroupVersion().String()
	_, untyped := obj.(Unstructured)
	return !untyped && old.GetUID() != "" && len(entries) > 0 && len(entries) < maxManagers &&
		!slices.ContainsFunc(entries, func(e metav1.ManagedFieldsEntry) bool { return e.APIVersion != version || e.FieldsV1 == nil }) &&
		(sent == nil || p.Subresource != "" || reflect.DeepEqual(sent, entries))
}

// dropEqualParts clears the spec or status of two shallow copies if it is the same in both.
func dropEqualParts(before, after registry.Object) {
	for _, name := range []string{"Spec", "Status"} {
		a, b := reflect.ValueOf(before).Elem().FieldByName(name), reflect.ValueOf(after).Elem().FieldByName(name)
		if a.IsValid() && compareValues(a, b) == same {
			a.SetZero()
			b.SetZero()
		}
	}
}

// changeKey hashes everything that the new managedFields depend on, except for the variables.
func (f *FieldManager) changeKey(p Part, before, after registry.Object, entries []metav1.ManagedFieldsEntry, manager string) (memoKey, variables, bool) {
	m, err := f.manager(p)
	if err != nil {
		return memoKey{}, nil, false
	}
	types, ok := m.types.(structured)
	if !ok {
		return memoKey{}, nil, false
	}
	d := &difference{schema: types.empty.Schema()}
	d.SetSeed(f.changes.seed)
	writeString(&d.Hash, manager)
	writeNumber(&d.Hash, uint64(len(entries)))
	for _, e := range entries {
		fields, plain := rename(e.FieldsV1.GetRawString(), d.variables.name)
		ok = ok && plain
		for _, text := range []string{e.Manager, string(e.Operation), e.Subresource, e.FieldsType, fields} {
			writeString(&d.Hash, text)
		}
	}
	ok = ok && d.values(reflect.ValueOf(before), reflect.ValueOf(after), types.empty.TypeRef()) && d.variables.hashOrder(&d.Hash)
	return memoKey{p, d.Sum64()}, d.variables, ok
}

// withTimestamps puts entries in the library's order. An entry that has a timestamp gets the current
// time, and the others keep their time from the old entries.
func withTimestamps(entries, old []metav1.ManagedFieldsEntry) []metav1.ManagedFieldsEntry {
	for i, e := range entries {
		if e.Time != nil {
			entries[i].Time = new(metav1.Now())
			continue
		}
		for _, was := range old {
			if was.Manager == e.Manager && was.Operation == e.Operation && was.Subresource == e.Subresource {
				entries[i].Time = was.Time
			}
		}
	}
	slices.SortFunc(entries, func(a, b metav1.ManagedFieldsEntry) int {
		return cmp.Or(cmp.Compare(a.Operation, b.Operation), cmp.Compare(seconds(a.Time), seconds(b.Time)),
			cmp.Compare(a.Manager, b.Manager), cmp.Compare(a.Subresource, b.Subresource))
	})
	return entries
}

func seconds(t *metav1.Time) int64 {
	if t == nil {
		return 0
	}
	return t.Unix()
}
