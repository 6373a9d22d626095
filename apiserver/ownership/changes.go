package ownership

import (
	"cmp"
	"hash/maphash"
	"reflect"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/structured-merge-diff/v6/fieldpath"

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
	before, after := differing(p, old, obj)
	memo, key, err := f.changeKey(p, before, after, entries, manager)
	if err != nil {
		return false
	}
	next, known := memo.get(key)
	if !known {
		// Clear the timestamps, so that the result shows which entry gets a new one.
		timeless := slices.Clone(entries)
		for i := range timeless {
			timeless[i].Time = nil
		}
		before.SetManagedFields(timeless)
		f.compare(p, before, after, manager)
		next = after.GetManagedFields()
		memo.put(key, next)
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

// differing returns shallow copies of two objects without managedFields, and without the spec or
// status if it is equal in both.
func differing(p Part, old, obj registry.Object) (before, after registry.Object) {
	before, after = registry.Named(old, p.GroupVersionKind), registry.Named(obj, p.GroupVersionKind)
	before.SetManagedFields(nil)
	after.SetManagedFields(nil)
	for _, name := range []string{"Spec", "Status"} {
		a, b := reflect.ValueOf(before).Elem().FieldByName(name), reflect.ValueOf(after).Elem().FieldByName(name)
		if a.IsValid() && reflect.DeepEqual(a.Addr().Interface(), b.Addr().Interface()) {
			a.SetZero()
			b.SetZero()
		}
	}
	return before, after
}

// changeKey hashes everything that the new managedFields depend on, and chooses the memo.
func (f *FieldManager) changeKey(p Part, before, after registry.Object, entries []metav1.ManagedFieldsEntry, manager string) (*memo, memoKey, error) {
	var h maphash.Hash
	m := f.values
	h.SetSeed(m.seed)
	if !newValues(&h, reflect.ValueOf(before).Elem(), reflect.ValueOf(after).Elem()) {
		m = f.changes
		h.SetSeed(m.seed)
		if err := f.hashDifference(&h, p, before, after); err != nil {
			return nil, memoKey{}, err
		}
	}
	writeString(&h, manager)
	for _, e := range entries {
		for _, text := range []string{e.Manager, string(e.Operation), e.Subresource, e.FieldsType, e.FieldsV1.GetRawString()} {
			writeString(&h, text)
		}
	}
	return m, memoKey{p, h.Sum64()}, nil
}

// hashDifference hashes the sets of added, changed and removed fields, as the library computes
// them.
func (f *FieldManager) hashDifference(h *maphash.Hash, p Part, before, after registry.Object) error {
	m, err := f.manager(p)
	if err != nil {
		return err
	}
	a, err := m.types.ObjectToTyped(before)
	if err != nil {
		return err
	}
	b, err := m.types.ObjectToTyped(after)
	if err != nil {
		return err
	}
	difference, err := a.Compare(b)
	if err != nil {
		return err
	}
	for _, fields := range []*fieldpath.Set{difference.Added, difference.Modified, difference.Removed} {
		if err := fields.ToJSONStream(h); err != nil {
			return err
		}
	}
	return nil
}

// withTimestamps returns memoized entries in the library's order. An entry that has a timestamp
// gets the current time, and the others keep their time from the old entries.
func withTimestamps(memoized, old []metav1.ManagedFieldsEntry) []metav1.ManagedFieldsEntry {
	entries := slices.Clone(memoized)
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
