package whycli

import (
	"fmt"
	"strings"

	"github.com/xebec-io/xebec/diagnose"
)

// shownObjects is how many affected objects a finding names.
const shownObjects = 4

// format returns a report as text. The report's own text is already safe for a terminal.
func format(r *diagnose.Report, allNamespaces bool) string {
	var b strings.Builder
	field := func(name string, lines ...string) {
		for _, line := range lines {
			if line != "" {
				fmt.Fprintf(&b, "%-10s %s\n", name, line)
				name = ""
			}
		}
	}
	name := func(o diagnose.Object) string {
		if allNamespaces && o.Namespace != "" {
			return o.Namespace + "/" + o.String()
		}
		return o.String()
	}
	b.WriteString(r.Summary + "\n")
	for _, f := range r.Findings {
		b.WriteString("\n")
		switch {
		case f.Code == "Unknown":
			field("Symptom:", f.Cause)
		case !f.Certain:
			field("Possibly:", f.Cause)
		case f.Severity == diagnose.Warning:
			field("Warning:", f.Cause)
		default:
			field("Cause:", f.Cause)
		}
		field("Evidence:", f.Evidence...)
		var affected []string
		for _, o := range f.Affected[:min(len(f.Affected), shownObjects)] {
			affected = append(affected, name(o))
		}
		if more := f.AffectedCount - len(affected); more > 0 {
			affected = append(affected, fmt.Sprintf("and %d more", more))
		}
		field("Affects:", strings.Join(affected, ", "))
		if c := f.Change; c != nil {
			field("Change:", append([]string{c.Summary}, c.Fields...)...)
			field("Undo:", c.Undo)
		}
		field("Next:", f.Next)
	}
	if len(r.NotChecked) > 0 {
		b.WriteString("\nNot checked:\n  " + strings.Join(r.NotChecked, "\n  ") + "\n")
	}
	return b.String()
}
