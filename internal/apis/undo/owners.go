package undo

import (
	"maps"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/internal/apis/historyapi"
)

// owners maps the earlier UID of an object to that of the object which has its name now, or to "" if
// there is none. An object without an entry is unchanged.
type owners map[types.UID]types.UID

// with returns a copy that also has the objects of states.
func (o owners) with(states []historyapi.State) owners {
	all := owners{}
	maps.Copy(all, o)
	for _, s := range states {
		if s.Then != nil {
			if all[s.Then.GetUID()] = ""; live(s) != nil {
				all[s.Then.GetUID()] = s.Now.GetUID()
			}
		}
	}
	return all
}

func (o owners) present(earlier types.UID) types.UID {
	if uid, changed := o[earlier]; changed {
		return uid
	}
	return earlier
}

// complete reports whether all owners of an object exist.
func (o owners) complete(object *unstructured.Unstructured) bool {
	return !slices.ContainsFunc(object.GetOwnerReferences(), func(r metav1.OwnerReference) bool { return o.present(r.UID) == "" })
}

// rewrite returns a copy of an object that refers to the present owners.
func (o owners) rewrite(object *unstructured.Unstructured, keepAbsent bool) *unstructured.Unstructured {
	var refs []metav1.OwnerReference
	for _, ref := range object.GetOwnerReferences() {
		if uid := o.present(ref.UID); uid != "" {
			ref.UID = uid
		} else if !keepAbsent {
			continue
		}
		refs = append(refs, ref)
	}
	object = object.DeepCopy()
	object.SetOwnerReferences(refs)
	return object
}

// withDependents returns the root, and those of the deleted objects that it contained or owned,
// directly or not.
func withDependents(root historyapi.State, deleted []historyapi.State) []historyapi.State {
	dependents := map[types.UID][]historyapi.State{}
	for _, s := range deleted {
		if root.Object.Contains(s.Object) || claimOf(root, s.Object) || tokenOf(root, s) {
			dependents[root.Then.GetUID()] = append(dependents[root.Then.GetUID()], s)
		} else if s.Then != nil {
			for _, ref := range s.Then.GetOwnerReferences() {
				dependents[ref.UID] = append(dependents[ref.UID], s)
			}
		}
	}
	found, seen := []historyapi.State{root}, map[historyapi.Object]bool{root.Object: true}
	for i := 0; i < len(found); i++ {
		if found[i].Then == nil {
			continue
		}
		for _, s := range dependents[found[i].Then.GetUID()] {
			if !seen[s.Object] {
				seen[s.Object], found = true, append(found, s)
			}
		}
	}
	return found
}

// adoptions returns objects that existed at the point, by the UIDs of their present owners. The
// garbage collector would delete them with an owner that came later.
// Removing the reference does not help if a controller has set it, since that would set it again.
func (in situation) adoptions() map[types.UID]historyapi.Object {
	return in.byOwners(func(s historyapi.State) bool {
		reverted := in.target.IsNamespace() && !s.Unknown && s.Last != nil && metav1.GetControllerOf(s.Now) == nil
		return !isNewer(s) && !reverted
	})
}

// isNewer reports whether an object was created after the point.
func isNewer(s historyapi.State) bool { return s.Then == nil && !s.Unknown }

// byOwners returns the selected present objects by the UIDs of their owners, direct or through newer
// objects. It leaves out those that a controller maintains.
func (in situation) byOwners(selected func(historyapi.State) bool) map[types.UID]historyapi.Object {
	newer := map[types.UID][]metav1.OwnerReference{}
	for _, s := range in.states {
		if live(s) != nil && isNewer(s) {
			newer[s.Now.GetUID()] = s.Now.GetOwnerReferences()
		}
	}
	found := map[types.UID]historyapi.Object{}
	for _, s := range in.states {
		if live(s) == nil || derived(s.Now) || !selected(s) {
			continue
		}
		for refs := s.Now.GetOwnerReferences(); len(refs) > 0; refs = refs[1:] {
			if uid := refs[0].UID; found[uid].Name == "" {
				found[uid], refs = s.Object, append(refs, newer[uid]...)
			}
		}
	}
	return found
}
