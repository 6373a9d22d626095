package diagnose

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/xebec-io/xebec/api/references"
	"github.com/xebec-io/xebec/internal/apis/historyapi"
	"github.com/xebec-io/xebec/internal/apis/undo"
)

const (
	historyTimeout  = 5 * time.Second // for all requests of a question
	maxHistoryReads = 60
)

// changeLog holds what a question has read of the history.
type changeLog struct {
	ctx   context.Context
	reads int
	lists map[historyapi.Query][]historyapi.Change
}

// candidate is a change that may have caused a finding, with only the fields that matter.
type candidate struct {
	historyapi.Change
	proof bool
}

// addChanges names the change behind each cause. That is the latest candidate if it is proven, since
// it has completed the fault, and otherwise the only one. Among several, it does not guess.
func (q *inquiry) addChanges(causes []*cause) {
	ctx, cancel := context.WithTimeout(q.ctx, historyTimeout)
	defer cancel()
	q.history.ctx = ctx
	for _, c := range causes {
		switch found := q.candidates(c); {
		case len(found) > 0 && found[0].proof, len(found) == 1 && !q.hasBlindSpot(c):
			c.Change = q.describeChange(found[0].Change)
		case len(found) > 0:
			var names []string
			for _, f := range found {
				names = append(names, fmt.Sprintf("#%d of %s", f.Revision, f.Object))
			}
			c.Evidence = append(c.Evidence, "changes in `xebec history` that may have caused it: "+some(names))
		}
	}
}

// hasBlindSpot reports whether there may be a candidate that cannot be seen: in a Secret that the user
// may not read, or in a change whose differences are purged or abridged.
func (q *inquiry) hasBlindSpot(c *cause) bool {
	suspects, secrets := suspectsOf(c.Code), []source(nil)
	if failing, _ := q.affectedPods(c); failing != nil && slices.ContainsFunc(suspects, func(s suspect) bool { return s.resource == "secrets" }) {
		secrets = filter(sourcesOf(failing[0]), func(s source) bool { return s.secret })
	}
	for _, s := range secrets {
		if _, found := get[*corev1.Secret](q, c.Object.Namespace, s.name); found == unknown {
			return true
		}
	}
	return slices.ContainsFunc(q.changesAround(c, suspects), func(change historyapi.Change) bool {
		return change.Verb == historyapi.Updated && (change.Fields == nil || change.MoreFields > 0) &&
			slices.ContainsFunc(suspects, func(s suspect) bool { return s.concerns(c, change) }) && q.beganAfter(c, change)
	})
}

// firstRevision returns that of a change or, if it is part of a replacement, that of the deletion.
func (q *inquiry) firstRevision(c historyapi.Change) int64 {
	all := q.history.lists[historyapi.Query{Namespace: c.Object.Namespace}]
	if i := slices.IndexFunc(all, c.Replaces); i >= 0 {
		return all[i].Revision
	}
	return c.Revision
}

func (q *inquiry) describeChange(c historyapi.Change) *Change {
	if first := q.firstRevision(c); first < c.Revision {
		c.Revision, c.Verb = first, "replaced"
	}
	described := &Change{
		Object: cleanObject(changed(c)), Revision: c.Revision, Summary: clean(fmt.Sprintf("%s %s %s at %s.", c.Author(), c.Verb, c.Object, timestamp(c.Time))),
		Undo: undo.Request{Target: c.Object, Before: c.Revision, Only: c.Object.IsNamespace()}.Command(),
	}
	for _, f := range c.Fields {
		described.Fields = append(described.Fields, clean(f.String()))
	}
	return described
}

func changed(c historyapi.Change) Object {
	return Object{c.Object.Group, c.Object.Kind, c.Object.Namespace, c.Object.Name}
}

// candidates returns them newest first. A field that was written again, or an object that was created
// or deleted since, no longer counts. Nor does anything before an affected object was created.
func (q *inquiry) candidates(c *cause) (found []candidate) {
	suspects := suspectsOf(c.Code)
	if suspects == nil || c.Cluster != "" {
		return nil
	}
	type field struct {
		Object
		path string // empty for the whole object
	}
	superseded := map[field]bool{}
	for _, change := range q.changesAround(c, suspects) {
		id := changed(change)
		if superseded[field{id, ""}] {
			continue
		} else if change.Verb == historyapi.Created && c.affected[id] && !change.Automatic && id.Kind != "Pod" {
			break
		}
		change.Fields = filter(change.Fields, func(f historyapi.Field) bool { return !superseded[field{id, f.Path}] })
		superseded[field{id, ""}] = change.Verb != historyapi.Updated
		for _, f := range change.Fields {
			superseded[field{id, f.Path}] = true
		}
		for _, s := range suspects {
			if match, ok := q.match(c, s, change); ok && (s.proof || q.beganAfter(c, change)) {
				if found = append(found, match); found[0].proof {
					return found
				}
				break
			}
		}
	}
	return found
}

var (
	containerInPath  = regexp.MustCompile(`ontainers\[([^]]*)\]`)
	containerInCause = regexp.MustCompile(`^Container (\S+)`)
)

func (q *inquiry) match(c *cause, s suspect, change historyapi.Change) (candidate, bool) {
	if !s.concerns(c, change) {
		return candidate{}, false
	}
	path, container := regexp.MustCompile(s.path), containerInCause.FindStringSubmatch(c.Cause)
	change.Fields = filter(change.Fields, func(f historyapi.Field) bool {
		in := containerInPath.FindStringSubmatch(f.Path)
		another := in != nil && container != nil && in[1] != container[1]
		metadata := strings.Contains(f.Path, "metadata.annotations.") || strings.Contains(f.Path, "metadata.labels.") && s.path != "" && !strings.HasPrefix(s.path, "^metadata")
		return !another && !metadata && path.MatchString(f.Path) && (s.field == nil || s.field(c, f))
	})
	return candidate{change, s.proof}, (change.Verb != historyapi.Updated || len(change.Fields) > 0) && (s.object == nil || s.object(q, c, change))
}

// changesAround returns the changes in a cause's namespace and of its cluster-scoped suspects.
func (q *inquiry) changesAround(c *cause, suspects []suspect) (all []historyapi.Change) {
	queries := map[historyapi.Query]bool{}
	if namespace := cmp.Or(c.Object.Namespace, q.scope); namespace != "" {
		queries[historyapi.Query{Namespace: namespace}] = true
	}
	for _, s := range suspects {
		if slices.Contains(clusterSuspects, s.resource) {
			queries[historyapi.Query{Resource: schema.ParseGroupResource(s.resource)}] = true
		}
	}
	for query := range queries {
		if _, read := q.history.lists[query]; !read {
			set(&q.history.lists, query, readHistory(q, historyapi.Client.Changes, query).Flat())
		}
		all = append(all, q.history.lists[query]...)
	}
	slices.SortFunc(all, func(a, b historyapi.Change) int { return cmp.Compare(b.Revision, a.Revision) })
	return all
}

// readHistory returns an empty response if there is none.
func readHistory[T any](q *inquiry, read func(historyapi.Client, context.Context, historyapi.Query) (*T, error), query historyapi.Query) *T {
	if q.history.reads++; q.history.reads > maxHistoryReads {
		q.skip("the changes behind some findings: ask about one object")
		return new(T)
	}
	response, err := read(historyapi.Client{REST: q.api.CoreV1().RESTClient()}, q.history.ctx, query)
	if err != nil && !errors.Is(err, historyapi.ErrOff) && !apierrors.IsForbidden(err) {
		q.failed("the history", "", err)
	}
	return cmp.Or(response, new(T))
}

// curedWithout repeats a cause's check with an object as it was before a change.
func (q *inquiry) curedWithout(c *cause, change historyapi.Change) bool {
	if c.passesWith == nil {
		return false
	}
	states := readHistory(q, historyapi.Client.States, historyapi.Query{Before: change.Revision}.Of(change.Object)).Items
	return len(states) == 1 && !states[0].Unknown && c.passesWith(changed(change), states[0].Then)
}

// passingWith gives a cause its check.
func passingWith(causes []*cause, check func(Object, *unstructured.Unstructured) bool) []*cause {
	causes[0].passesWith = check
	return causes
}

// earlierPod returns a pod, or the template of a workload. It is empty if there is no object.
func earlierPod(o *unstructured.Unstructured) *corev1.Pod {
	pod := &corev1.Pod{}
	if o != nil {
		content, isWorkload, _ := unstructured.NestedMap(o.Object, "spec", "template")
		if !isWorkload {
			content = o.Object
		}
		_ = runtime.DefaultUnstructuredConverter.FromUnstructured(content, pod) // The API has validated it.
	}
	return pod
}

// readByPod reports whether a pod of the cause's workload reads a changed key of a ConfigMap or Secret.
func (q *inquiry) readByPod(c *cause, change historyapi.Change) bool {
	failing, others := q.affectedPods(c)
	if failing = append(failing, others...); len(failing) == 0 {
		return false
	}
	pod, _ := q.whole(identify(failing[0])).(*corev1.Pod)
	if pod == nil || !slices.ContainsFunc(references.OfPod(pod), func(r references.Reference) bool {
		return r.Resource == change.Object.Resource && r.Name == change.Object.Name
	}) {
		return false
	}
	sources := filter(sourcesOf(pod), func(s source) bool { return s.name == change.Object.Name && s.resource().kind == change.Object.Kind })
	return len(sources) == 0 || slices.ContainsFunc(sources, func(s source) bool { // An optional one is not listed.
		return s.keys == nil || change.Verb == historyapi.Created || slices.ContainsFunc(change.Fields, func(f historyapi.Field) bool {
			return slices.Contains(s.keys, f.Path[strings.IndexByte(f.Path, '.')+1:])
		})
	})
}
