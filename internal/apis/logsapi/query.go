// Package logsapi is the client and the wire format of the logs add-on, which the API server serves
// as the aggregated API logs.xebec.io.
//
// A caller describes lines with a [Query], and passes it to [Client.Search] or [Client.Follow]. Both
// act with the permissions of the client's credentials, deliver lines oldest first, and name the
// nodes whose lines are missing.
package logsapi

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

// GroupVersion is the aggregated API.
const GroupVersion = "logs.xebec.io/v1alpha1"

// Source is a kind of log. Each needs a permission of its own.
type Source string

// The sources.
const (
	Containers Source = "containers" // what containers wrote; needs get on pods/log
	Events     Source = "events"     // Events as JSON lines; needs list on events
	System     Source = "system"     // the logs of Xebec's masters and nodes; needs get on nodes/log
)

// MaxTail is the largest Query.Tail.
const MaxTail = 100_000

// MaxContext is the largest Query.Before and Query.After.
const MaxContext = 200

// Query selects lines. A line must meet every condition that is set.
type Query struct {
	Source    Source // empty: Containers
	Namespace string // empty: all that the user may read
	Selector  string // label selector for pods
	Pod       string
	AnyPod    []string // the names of several pods
	CronJob   string   // adds the pods of its scheduled Jobs to AnyPod
	Container string   // for System: "master" or "node"
	Node      string   // for System: the name of the master or node

	Since time.Time // inclusive
	Until time.Time // exclusive

	Grep       string   // text that the line contains
	Also       []string // further ones
	Exclude    []string // texts that it does not contain
	Regexp     bool     // those texts are regular expressions in RE2 syntax
	IgnoreCase bool
	// Fields are conditions PATH=VALUE or PATH!=VALUE on lines that are JSON objects or have
	// key=value pairs. Dots in the path lead into nested objects.
	Fields []string

	// Before and After add so many lines of the same container around each line that matches.
	Before, After int

	Tail int // only the newest lines, this many; 0: all
}

// Path returns the URL path of the query's source. The API server applies no timeout to the
// subresource "log".
func (q Query) Path() string {
	return "/apis/" + GroupVersion + "/sources/" + url.PathEscape(string(cmp.Or(q.Source, Containers))) + "/log"
}

func (q *Query) texts() map[string]*string {
	return map[string]*string{
		"namespace": &q.Namespace, "selector": &q.Selector, "pod": &q.Pod, "container": &q.Container, "node": &q.Node, "grep": &q.Grep, "cronJob": &q.CronJob,
	}
}

func (q *Query) times() map[string]*time.Time {
	return map[string]*time.Time{"since": &q.Since, "until": &q.Until}
}

func (q *Query) switches() map[string]*bool {
	return map[string]*bool{"regexp": &q.Regexp, "ignoreCase": &q.IgnoreCase}
}

func (q *Query) lists() map[string]*[]string {
	return map[string]*[]string{"field": &q.Fields, "also": &q.Also, "exclude": &q.Exclude, "anyPod": &q.AnyPod}
}

func (q *Query) numbers() map[string]*int {
	return map[string]*int{"tail": &q.Tail, "before": &q.Before, "after": &q.After}
}

// Values returns the query as URL parameters, without its source.
func (q Query) Values() url.Values {
	v := url.Values{}
	for name, list := range q.lists() {
		v[name] = *list
	}
	for name, text := range q.texts() {
		if *text != "" {
			v.Set(name, *text)
		}
	}
	for name, t := range q.times() {
		if !t.IsZero() {
			v.Set(name, t.UTC().Format(time.RFC3339Nano))
		}
	}
	for name, on := range q.switches() {
		if *on {
			v.Set(name, "true")
		}
	}
	for name, n := range q.numbers() {
		if *n != 0 {
			v.Set(name, strconv.Itoa(*n))
		}
	}
	return v
}

// ParseQuery is the inverse of Values. It rejects unknown parameters, and conditions that make no
// sense for the source.
func ParseQuery(source Source, v url.Values) (Query, error) {
	q := Query{Source: source}
	for name := range v {
		var err error
		if text := q.texts()[name]; text != nil {
			*text = v.Get(name)
		} else if t := q.times()[name]; t != nil {
			*t, err = time.Parse(time.RFC3339Nano, v.Get(name))
		} else if on := q.switches()[name]; on != nil {
			*on, err = strconv.ParseBool(v.Get(name))
		} else if n := q.numbers()[name]; n != nil {
			*n, err = strconv.Atoi(v.Get(name))
		} else if list := q.lists()[name]; list != nil {
			*list = v[name]
		} else {
			err = errors.New("there is no such parameter")
		}
		if err != nil {
			return q, fmt.Errorf("parameter %q: %w", name, err)
		}
	}
	return q, q.check()
}

func (q Query) check() error {
	switch {
	case q.Source != Containers && q.Source != Events && q.Source != System:
		return fmt.Errorf("there is no source %q: choose from containers, events, system", q.Source)
	case q.Tail < 0 || q.Tail > MaxTail:
		return fmt.Errorf("tail must be between 0 and %d", MaxTail)
	case min(q.Before, q.After) < 0 || max(q.Before, q.After) > MaxContext:
		return fmt.Errorf("the lines around a match must be between 0 and %d", MaxContext)
	case q.Source == Events && q.Before+q.After > 0:
		return errors.New("events have no lines around them: select a time range instead")
	case slices.Contains(q.Exclude, ""):
		return errors.New("excluding the empty text would exclude every line")
	case !q.Until.IsZero() && q.Since.After(q.Until):
		return errors.New("since is later than until, so no line can match")
	case q.Source == Events && q.Selector+q.Pod+q.Container+q.Node != "":
		return errors.New("events have no selector, pod, container or node: use the fields kind and name")
	case q.Source == System && q.Selector+q.Pod+q.Namespace != "":
		return errors.New("system logs have no selector, pod or namespace")
	case q.Source != Containers && (len(q.AnyPod) > 0 || q.CronJob != ""):
		return errors.New("only the logs of containers can be selected by a workload")
	case strings.ContainsAny(q.Namespace+q.Pod, "/%"):
		return errors.New("the names of namespaces and pods contain no / and no %")
	}
	return nil
}
