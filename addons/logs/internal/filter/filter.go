// Package filter turns a query into a selection of the store. Users' text is only ever compared
// with lines: there is no query language that it could become part of.
package filter

import (
	"fmt"
	"slices"
	"strings"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/xebec-io/xebec/addons/logs/internal/store"
	"github.com/xebec-io/xebec/internal/apis/logsapi"
)

const maxSelectorBytes = 4096

// Scope is what a user may read of a source.
type Scope struct {
	All bool
	// Namespaces has the time from which each namespace may be read.
	Namespaces map[string]time.Time
}

// Compile returns the selection of the lines in scope that match a query. Its errors are the user's.
func Compile(q logsapi.Query, scope Scope) (store.Selection, error) {
	s := store.Selection{Since: q.Since, Until: q.Until, Context: q.Before+q.After > 0}
	if len(q.Selector) > maxSelectorBytes {
		return s, fmt.Errorf("the selector has more than %d bytes", maxSelectorBytes)
	}
	selector, err := labels.Parse(q.Selector)
	if err != nil {
		return s, fmt.Errorf("selector: %w", err)
	}
	patterns, err := compilePatterns(q)
	if err != nil {
		return s, err
	}
	conditions, err := parseFields(q.Fields)
	if err != nil {
		return s, err
	}
	is := func(want, have string) bool { return want == "" || want == have }
	s.Stream = func(stream *store.Stream) (time.Time, bool) {
		since, allowed := scope.Namespaces[stream.Namespace]
		return since, (allowed || scope.All) && stream.Source == q.Source && is(q.Namespace, stream.Namespace) && is(q.Pod, stream.Pod) &&
			is(q.Container, stream.Container) && is(q.Node, stream.Node) && selector.Matches(labels.Set(stream.Labels)) &&
			(len(q.AnyPod) == 0 && q.CronJob == "" || slices.Contains(q.AnyPod, stream.Pod) || isRunOf(q.CronJob, stream))
	}
	for _, p := range patterns {
		if !p.excluded && !s.Context {
			s.Contains = slices.Concat(s.Contains, p.exact, p.folded)
		}
	}
	s.Text = func(text []byte, deadline time.Time) bool {
		plain, coloured := store.Plain(text)
		for _, p := range patterns {
			if found := p.matches(plain, deadline) || coloured && p.matches(text, deadline); found == p.excluded {
				return false
			}
		}
		return conditions.match(plain)
	}
	return s, nil
}

// isRunOf goes by the name of the pod's Job, which may be deleted by now. It is that of the CronJob with
// the scheduled time, in minutes since 1970.
func isRunOf(cronJob string, s *store.Stream) bool {
	minutes, ok := strings.CutPrefix(s.Labels[batchv1.JobNameLabel], cronJob+"-")
	return ok && len(minutes) == 8 && strings.Trim(minutes, "0123456789") == ""
}
