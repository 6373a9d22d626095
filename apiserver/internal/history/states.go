package history

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/internal/changelog"
	"github.com/xebec-io/xebec/internal/apis/historyapi"
)

// The limits of one response.
const (
	maxObjects    = 50_000
	maxStateBytes = 64 << 20
)

var errTooMuch = apierrors.NewRequestEntityTooLargeError(
	fmt.Sprintf("more than %d objects or %d MiB have changed since then: choose a later time, or single objects", maxObjects, maxStateBytes>>20))

// course is what happened to an object since the point.
type course struct {
	first            changelog.Entry
	deletion, manual *changelog.Entry // the latest of each
	gap              bool
}

func (c *course) add(e changelog.Entry) {
	if e.Revision < c.first.Revision {
		c.first = e
	}
	if e.Verb == changelog.Gap {
		c.gap = true
		return
	}
	if e.Verb == changelog.Delete && (c.deletion == nil || e.Revision > c.deletion.Revision) {
		c.deletion = &e
	}
	if !e.Automatic && (c.manual == nil || e.Revision > c.manual.Revision) {
		c.manual = &e
	}
}

// encodedStates is historyapi.States. Decoded objects would take ten times the memory.
type encodedStates struct {
	historyapi.Coverage
	Items []json.RawMessage `json:"items"`
}

func (r *request) states() (*encodedStates, error) {
	if err := r.checkPoint(); err != nil {
		return nil, err
	}
	r.wholeObjects = true
	courses, err := r.courses()
	if err != nil {
		return nil, err
	}
	if err := r.checkNamespace(); err != nil {
		return nil, err
	}
	response, size := &encodedStates{Coverage: r.coverage, Items: []json.RawMessage{}}, 0
	for _, c := range slices.SortedFunc(maps.Values(courses), inSegmentOrder) {
		if c.first.Name == "" || r.Deleted && c.deletion == nil {
			continue
		}
		c.gap = c.gap || courses[objectKey{Stream: c.first.Stream}] != nil
		s, err := r.state(c)
		if err != nil {
			return nil, err
		} else if s.Then == nil && s.Now == nil && !s.Unknown {
			continue
		}
		encoded, err := json.Marshal(s)
		if size += len(encoded); err != nil || size > maxStateBytes {
			return nil, cmp.Or(err, error(errTooMuch))
		}
		response.Items = append(response.Items, encoded)
	}
	return response, nil
}

func inSegmentOrder(a, b *course) int {
	return cmp.Or(cmp.Compare(a.first.Namespace, b.first.Namespace), cmp.Compare(a.first.Prefix, b.first.Prefix), cmp.Compare(a.first.Revision, b.first.Revision))
}

// checkPoint rejects a point after which changes may be missing without a gap.
func (r *request) checkPoint() error {
	switch before := kv.Revision(r.Before); {
	case before == 0 && r.Since.IsZero():
		return apierrors.NewBadRequest("earlier states need a time or a revision")
	case before > r.view.Revision+1:
		return apierrors.NewBadRequest(fmt.Sprintf("there is no change %d yet: `xebec history` lists the changes", before))
	case r.view.Begins.IsZero():
		return apierrors.NewServiceUnavailable("the history is just starting: try again")
	case before == 0 && r.Since.Before(r.view.Begins), before > 0 && before <= r.view.Dropped:
		begins := r.view.Begins.Add(time.Second).UTC().Format(time.RFC3339)
		return apierrors.NewResourceExpired("the history begins at " + begins + ": choose a later point, or restore a backup")
	}
	return nil
}

// checkNamespace rejects a point before the user's floor. Everything in a namespace that was restored
// would seem not to have existed then.
func (r *request) checkNamespace() error {
	if r.prefix != "" {
		r.floor(changelog.Stream{Namespace: r.Namespace, Prefix: r.prefix})
	}
	if r.Namespace == "" || !slices.ContainsFunc(slices.Collect(maps.Values(r.floors)), func(f kv.Revision) bool { return f > 0 && f != hidden }) {
		return nil
	}
	f := r.filter()
	f.Names, f.Streams = nil, func(s changelog.Stream) bool { return s.Prefix == changelog.Namespaces }
	return r.view.Scan(r.ctx, f, func(e changelog.Entry) error {
		if e.Verb != changelog.Create {
			return nil
		}
		return apierrors.NewBadRequest(fmt.Sprintf("namespace %s was created after that point: choose a later one", r.Namespace))
	})
}

func (r *request) courses() (map[objectKey]*course, error) {
	courses := map[objectKey]*course{}
	err := r.scan(r.filter(), func(e changelog.Entry) error {
		if r.Name == "" && e.Prefix == "pods" && e.Owner != "" {
			return nil
		}
		if courses[keyOf(e)] == nil {
			if len(courses) == maxObjects {
				return errTooMuch
			}
			courses[keyOf(e)] = &course{first: e}
		}
		courses[keyOf(e)].add(e)
		return nil
	})
	if named := (changelog.Entry{Stream: changelog.Stream{Namespace: r.Namespace, Prefix: r.prefix}, Name: r.Name}); r.Name != "" && courses[keyOf(named)] == nil {
		courses[keyOf(named)] = &course{first: named} // without a revision: it has not changed
	}
	return courses, err
}

func (r *request) state(c *course) (s historyapi.State, err error) {
	s.Object = r.objectOf(c.first)
	if c.manual != nil {
		s.Last = new(r.changeOf(*c.manual))
	}
	if s.Now, err = r.current(keyOf(c.first)); err != nil {
		return s, err
	} else if s.Now != nil {
		s.Object.Kind = s.Now.GetKind()
	}
	switch {
	case c.gap:
		s.Unknown = true
	case c.first.Revision == 0:
		if s.Now != nil && r.isExcluded(c.first.Prefix, s.Now) {
			return s, apierrors.NewBadRequest(fmt.Sprintf("%s has no history, because the cluster maintains it", s.Object))
		}
		if s.Now != nil && s.Now.GetDeletionTimestamp() == nil {
			s.Then = s.Now.DeepCopy()
			s.Then.SetResourceVersion("")
		}
	case c.first.Verb != changelog.Create:
		s.Then, err = r.before(c.first)
		s.Unknown = s.Then == nil
		if err == nil && c.deletion != nil && c.deletion.Revision != c.first.Revision {
			s.Final, err = r.before(*c.deletion)
		}
	}
	if !r.Secrets {
		historyapi.HideSecret(s.Then)
		historyapi.HideSecret(s.Final)
		historyapi.HideSecret(s.Now)
	}
	if err != nil {
		return s, err
	}
	return s, r.useServedVersion(s.Object, s.Then, s.Final, s.Now)
}
