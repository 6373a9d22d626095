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

// maxManagers is the number of entries beyond which the library merges the oldest.
const maxManagers = 10

// recall is the short way of Update for a change, and reports whether it applies. TestRecallEqualsCompare holds it to the long way.
//
// Apart from its times, the new account follows from the old one, the manager, and which fields were added, changed and removed. The objects of
// one template go through the same changes, and a lease through one again and again, so the library's answer is remembered. To read, compare
// and write the account was over a third of a patch (BenchmarkUpdateStatus).
func (l *Ledger) recall(p Part, old, obj registry.Object, manager string) bool {
	if !ordinary(p, old, obj) {
		return false
	}
	account := old.GetManagedFields()
	before, after := differing(p, old, obj)
	key, err := l.changeKey(p, before, after, account, manager)
	if err != nil {
		return false
	}
	next, known := l.changes.get(key)
	if !known {
		timeless := slices.Clone(account) // so that the answer shows which entry gets a new time
		for i := range timeless {
			timeless[i].Time = nil
		}
		before.SetManagedFields(timeless)
		l.compare(p, before, after, manager)
		next = after.GetManagedFields()
		l.changes.put(key, next)
	}
	obj.SetManagedFields(dated(next, account))
	return true
}

// ordinary reports whether the library would start from the old account, and look neither at its times nor at another version of the object.
func ordinary(p Part, old, obj registry.Object) bool {
	account, sent, version := old.GetManagedFields(), obj.GetManagedFields(), p.GroupVersion().String()
	_, untyped := obj.(Untyped)
	return !untyped && old.GetUID() != "" && len(account) > 0 && len(account) < maxManagers &&
		!slices.ContainsFunc(account, func(e metav1.ManagedFieldsEntry) bool { return e.APIVersion != version || e.FieldsV1 == nil }) &&
		(sent == nil || p.Subresource != "" || reflect.DeepEqual(sent, account))
}

// differing returns shallow copies of two objects without their accounts, and without a spec or status that is the same in both.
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

// changeKey hashes all that the new account follows from.
func (l *Ledger) changeKey(p Part, before, after registry.Object, account []metav1.ManagedFieldsEntry, manager string) (occasion, error) {
	var h maphash.Hash
	h.SetSeed(l.changes.seed)
	if !newValues(&h, reflect.ValueOf(before).Elem(), reflect.ValueOf(after).Elem()) {
		h.Reset()
		if err := l.hashDifference(&h, p, before, after); err != nil {
			return occasion{}, err
		}
	}
	writeString(&h, manager)
	for _, e := range account {
		for _, text := range []string{e.Manager, string(e.Operation), e.Subresource, e.FieldsType, e.FieldsV1.GetRawString()} {
			writeString(&h, text)
		}
	}
	return occasion{p, h.Sum64()}, nil
}

// hashDifference asks the library which fields were added, changed and removed.
func (l *Ledger) hashDifference(h *maphash.Hash, p Part, before, after registry.Object) error {
	m, err := l.manager(p)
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

// dated returns a remembered account in the library's order, with the present time where it has one and else the time of the old account.
func dated(remembered, old []metav1.ManagedFieldsEntry) []metav1.ManagedFieldsEntry {
	account := slices.Clone(remembered)
	for i, e := range account {
		if e.Time != nil {
			account[i].Time = new(metav1.Now())
			continue
		}
		for _, was := range old {
			if was.Manager == e.Manager && was.Operation == e.Operation && was.Subresource == e.Subresource {
				account[i].Time = was.Time
			}
		}
	}
	slices.SortFunc(account, func(a, b metav1.ManagedFieldsEntry) int {
		return cmp.Or(cmp.Compare(a.Operation, b.Operation), cmp.Compare(seconds(a.Time), seconds(b.Time)),
			cmp.Compare(a.Manager, b.Manager), cmp.Compare(a.Subresource, b.Subresource))
	})
	return account
}

func seconds(t *metav1.Time) int64 {
	if t == nil {
		return 0
	}
	return t.Unix()
}
