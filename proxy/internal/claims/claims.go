// Package claims merges the frontends of Services and pods into one table, an object at a time.
//
// Several objects may claim the same frontend, for example by the same external IP. The claim with
// the lowest rules.Kind gets it, and then the oldest object, so the result does not depend on the
// order of events, and a new object cannot take traffic from its equal. The package is pure.
package claims

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/proxy/rules"
)

// Owner is a Service or a pod.
type Owner struct {
	Pod bool
	cache.ObjectName
}

func (o Owner) String() string {
	if o.Pod {
		return "pod " + o.ObjectName.String()
	}
	return "Service " + o.ObjectName.String()
}

// Conflict is a frontend that one of its claimants does not get.
type Conflict struct {
	rules.Frontend
	Winner, Loser Owner
}

// Table holds the claims. The zero value is empty.
type Table struct {
	owned  map[Owner][]rules.Frontend
	claims map[rules.Frontend][]claim // the winner first
	before map[rules.Frontend][]claim // as of the last Settle, for the frontends touched since
}

type claim struct {
	owner   Owner
	created time.Time
	target  rules.Target
}

func compare(a, b claim) int {
	return cmp.Or(cmp.Compare(a.target.Kind, b.target.Kind), a.created.Compare(b.created),
		strings.Compare(a.owner.Namespace, b.owner.Namespace), strings.Compare(a.owner.Name, b.owner.Name))
}

// Set replaces the claims of an object.
func (t *Table) Set(owner Owner, created time.Time, frontends rules.Table) {
	if t.owned == nil {
		t.owned, t.claims, t.before = map[Owner][]rules.Frontend{}, map[rules.Frontend][]claim{}, map[rules.Frontend][]claim{}
	}
	t.Release(owner)
	for f, target := range frontends {
		list := append(t.edit(f), claim{owner, created, target})
		slices.SortFunc(list, compare)
		t.claims[f], t.owned[owner] = list, append(t.owned[owner], f)
	}
}

// Release removes the claims of an object.
func (t *Table) Release(owner Owner) {
	for _, f := range t.owned[owner] {
		if t.claims[f] = slices.DeleteFunc(t.edit(f), func(c claim) bool { return c.owner == owner }); len(t.claims[f]) == 0 {
			delete(t.claims, f)
		}
	}
	delete(t.owned, owner)
}

// edit returns the claims of a frontend, for the caller to change.
func (t *Table) edit(f rules.Frontend) []claim {
	if _, touched := t.before[f]; !touched {
		t.before[f] = slices.Clone(t.claims[f])
	}
	return t.claims[f]
}

// Settle returns how the table has changed since the last call, and the conflicts that are new.
func (t *Table) Settle() (rules.Change, []Conflict) {
	change := rules.Change{}
	var conflicts []Conflict
	for f, before := range t.before {
		now := t.claims[f]
		switch {
		case len(now) == 0 && len(before) > 0:
			change[f] = nil
		case len(now) > 0 && (len(before) == 0 || !before[0].target.Equal(now[0].target)):
			change[f] = new(now[0].target)
		}
		for i, c := range now {
			if i > 0 && slices.IndexFunc(before, func(old claim) bool { return old.owner == c.owner }) <= 0 {
				conflicts = append(conflicts, Conflict{f, now[0].owner, c.owner})
			}
		}
	}
	t.before = map[rules.Frontend][]claim{}
	return change, conflicts
}
