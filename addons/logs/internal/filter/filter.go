// Package filter turns a query into a selection of the store. Users' text is only ever compared
// with lines: there is no query language that it could become part of.
package filter

import (
	"fmt"
	"time"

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
	s := store.Selection{Since: q.Since, Until: q.Until}
	if len(q.Selector) > maxSelectorBytes {
		return s, fmt.Errorf("the selector has more than %d bytes", maxSelectorBytes)
	}
	selector, err := labels.Parse(q.Selector)
	if err != nil {
		return s, fmt.Errorf("selector: %w", err)
	}
	pattern, err := compilePattern(q)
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
			is(q.Container, stream.Container) && is(q.Node, stream.Node) && selector.Matches(labels.Set(stream.Labels))
	}
	s.Contains = append(pattern.exact, pattern.folded...)
	s.Text = func(text []byte, deadline time.Time) bool {
		return pattern.matches(text, deadline) && conditions.match(text)
	}
	return s, nil
}
