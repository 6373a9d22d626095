package historycli

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/internal/abridge"
	"github.com/xebec-io/xebec/internal/apis/historyapi"
	"github.com/xebec-io/xebec/internal/plaintext"
)

// shownFields is how many differences a change has in a short list.
const shownFields = 5

// lines is output that cannot drive a terminal.
type lines struct{ strings.Builder }

func (l *lines) add(format string, args ...any) {
	l.WriteString(plaintext.Escape(fmt.Sprintf(format, args...)) + "\n")
}

func (l *lines) flush(w io.Writer) error {
	defer l.Reset()
	_, err := io.WriteString(w, l.String())
	return err
}

func (l *lines) addFields(indent string, fields []historyapi.Field, limit, more int) {
	shown := fields[:min(len(fields), limit)]
	for _, f := range shown {
		l.add("%s%s", indent, f)
	}
	if more += len(fields) - len(shown); more > 0 {
		l.add("%sand %s", indent, abridge.Count(more, "more field"))
	}
}

// encode writes JSON, or else YAML.
func encode(w io.Writer, value any, format string) error {
	text, err := json.MarshalIndent(value, "", "  ")
	if text = append(text, '\n'); format != "json" {
		text, err = yaml.Marshal(value)
	}
	if err == nil {
		_, err = w.Write(text)
	}
	return err
}

func local(t time.Time) string { return t.Local().Format(time.DateTime) }

// nameIn returns an object's name, with its namespace if that is another.
func nameIn(namespace string, o historyapi.Object) string {
	if o.Namespace != "" && o.Namespace != namespace {
		return o.Namespace + "/" + o.String()
	}
	return o.String()
}

func scopeOf(q historyapi.Query) string {
	what := strings.TrimSuffix(q.Resource.String()+"/"+q.Name, "/")
	if q.Name == "" {
		what = "all " + cmp.Or(what, "objects")
	}
	if q.Namespace == "" {
		return what + " in the cluster"
	}
	return what + " in namespace " + q.Namespace
}

// changeList formats the response to a query.
type changeList struct {
	lines
	query historyapi.Query
	all   bool // list the automatic changes one by one, and more fields
}

func (l *changeList) format(list *historyapi.Changes) *lines {
	first := slices.IndexFunc(list.Items, func(c historyapi.Change) bool { return c.Automatic })
	if first < 0 {
		first = len(list.Items)
	}
	for _, c := range list.Items[:first] {
		l.addChange("", c)
		l.addAutomatic("    ", "then controllers", c.Consequences)
	}
	if first == 0 && !list.More {
		l.add("No change by a person was found. The search covered %s.", scopeOf(l.query))
	}
	if first < len(list.Items) {
		l.add("")
		l.addAutomatic("", "Besides, controllers", list.Items[first:])
	}
	for _, missing := range list.Missing {
		l.add("No longer kept: %s.", missing)
	}
	switch {
	case list.More:
		l.add("There are older changes: raise --limit, or name a namespace, a kind or an object.")
	case list.MoreAutomatic:
		l.add("Older changes by controllers are left out: raise --limit.")
	case list.Begins.After(l.query.Since):
		l.add("The history begins at %s.", local(list.Begins.Add(time.Second)))
	}
	if list.Restricted {
		l.add("This shows only the kinds that you may list, of %s.", scopeOf(l.query))
	}
	return &l.lines
}

func (l *changeList) addChange(indent string, c historyapi.Change) {
	l.add("%s%s  #%d  %s %s by %s", indent, local(c.Time), c.Revision, nameIn(l.query.Namespace, c.Object), c.Verb, c.Author())
	switch indent += "    "; {
	case c.Verb == historyapi.Updated && len(c.Fields) == 0:
		l.add("%sthe difference is no longer kept", indent)
	case l.all:
		l.addFields(indent, c.Fields, len(c.Fields), c.MoreFields)
	default:
		l.addFields(indent, c.Fields, shownFields, c.MoreFields)
	}
}

// addAutomatic lists changes, or counts their objects by verb and resource.
func (l *changeList) addAutomatic(indent, subject string, changes []historyapi.Change) {
	if l.all || len(changes) == 0 {
		for _, c := range changes {
			l.addChange(indent, c)
		}
		return
	}
	var clauses []string
	for _, verb := range []historyapi.Verb{historyapi.Created, historyapi.Updated, historyapi.Deleted} {
		byResource := map[string][]historyapi.Object{}
		for _, c := range changes {
			if c.Verb == verb && !slices.Contains(byResource[c.Object.Resource], c.Object) {
				byResource[c.Object.Resource] = append(byResource[c.Object.Resource], c.Object)
			}
		}
		var parts []string
		for _, resource := range slices.Sorted(maps.Keys(byResource)) {
			if objects := byResource[resource]; len(objects) == 1 {
				parts = append(parts, objects[0].String())
			} else {
				parts = append(parts, fmt.Sprint(len(objects), " ", resource))
			}
		}
		if parts != nil {
			clauses = append(clauses, string(verb)+" "+abridge.Names(parts))
		}
	}
	l.add("%s%s %s", indent, subject, strings.Join(clauses, "; "))
}
