package history

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/internal/changelog"
	"github.com/xebec-io/xebec/internal/apis/historyapi"
)

const maxFields = 30

func (r *request) changes() (*historyapi.Changes, error) {
	limit := int(cmp.Or(r.Limit, historyapi.DefaultLimit))
	people, automatic := newest{limit: limit}, newest{limit: limit}
	f := r.filter()
	err := r.scan(f, func(e changelog.Entry) error {
		switch {
		case e.Verb == changelog.Gap:
		case e.Automatic:
			automatic.add(e)
		default:
			people.add(e)
		}
		f.From = max(f.From, people.cutoff) // The list ends with the last change of a person.
		return nil
	})
	if err != nil {
		return nil, err
	}
	people.truncate()
	automatic.truncate()
	entries := slices.DeleteFunc(append(people.entries, automatic.entries...), func(e changelog.Entry) bool { return e.Revision < people.cutoff })
	slices.SortFunc(entries, func(a, b changelog.Entry) int { return cmp.Compare(a.Revision, b.Revision) })
	changes, err := r.describe(entries)
	return &historyapi.Changes{Coverage: r.coverage, Items: fold(changes), More: people.cutoff > 0, MoreAutomatic: automatic.cutoff > people.cutoff}, err
}

// newest keeps the entries with the highest revisions.
type newest struct {
	limit   int
	entries []changelog.Entry
	cutoff  kv.Revision // entries before it were left out; 0 if none was
}

func (n *newest) add(e changelog.Entry) {
	if e.Revision >= n.cutoff {
		if n.entries = append(n.entries, e); len(n.entries) > 2*n.limit {
			n.truncate()
		}
	}
}

func (n *newest) truncate() {
	if len(n.entries) > n.limit {
		slices.SortFunc(n.entries, func(a, b changelog.Entry) int { return cmp.Compare(b.Revision, a.Revision) })
		n.entries, n.cutoff = n.entries[:n.limit], n.entries[n.limit-1].Revision
	}
}

// describe adds the differences to entries that are sorted by revision. It leaves out an update
// without any, such as one of managedFields.
func (r *request) describe(entries []changelog.Entry) (changes []historyapi.Change, _ error) {
	next, err := r.successors(entries)
	if err != nil {
		return nil, err
	}
	var after *unstructured.Unstructured
	var afterIsBefore kv.Revision
	for _, e := range entries {
		c := r.changeOf(e)
		if e.Verb != changelog.Update {
			changes = append(changes, c)
			continue
		}
		before := after
		if afterIsBefore != e.Revision {
			if before, err = r.before(e); err != nil {
				return nil, err
			}
		}
		successor := next[e.Revision]
		if afterIsBefore = successor.Revision; afterIsBefore == 0 {
			after, err = r.current(keyOf(e))
		} else {
			after, err = r.before(successor)
		}
		if err != nil {
			return nil, err
		}
		if before != nil && after != nil {
			fields := historyapi.Diff(before, after, r.Secrets)
			if len(fields) == 0 {
				continue
			}
			c.MoreFields = max(0, len(fields)-maxFields)
			c.Fields = slices.Clone(fields[:len(fields)-c.MoreFields])
		}
		changes = append(changes, c)
	}
	return changes, nil
}

// successors finds the next entry of the same object for each update, by the update's revision. The
// limit may have left that entry out. For an update before a gap, it is the gap.
func (r *request) successors(entries []changelog.Entry) (map[kv.Revision]changelog.Entry, error) {
	updates, next := map[objectKey][]kv.Revision{}, map[kv.Revision]changelog.Entry{}
	f := r.filter()
	f.Names, f.Since = map[string]bool{}, time.Time{}
	for _, e := range entries {
		if e.Verb == changelog.Update {
			f.Names[e.Name], f.From = true, entries[0].Revision
			for _, key := range []objectKey{keyOf(e), {Stream: e.Stream}} {
				updates[key] = append(updates[key], e.Revision)
			}
		}
	}
	if len(updates) == 0 {
		return nil, nil
	}
	return next, r.scan(f, func(e changelog.Entry) error {
		earlier := updates[keyOf(e)]
		earlier = earlier[:sort.Search(len(earlier), func(i int) bool { return earlier[i] >= e.Revision })]
		if e.Verb != changelog.Gap {
			earlier = earlier[max(0, len(earlier)-1):]
		}
		for _, update := range earlier {
			if known, ok := next[update]; !ok || e.Verb == changelog.Gap || known.Verb != changelog.Gap && e.Revision < known.Revision {
				next[update] = e
			}
		}
		return nil
	})
}
