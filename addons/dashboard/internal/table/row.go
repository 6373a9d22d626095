// Package table keeps live lists on the server, so that a browser receives only the rows it shows.
//
// A Mirror lists and watches one collection in the API's Table format, which gives every kind the
// columns of `kubectl get`. It keeps cells and labels, never annotations or whole objects. A View
// selects a sorted and filtered Window of it. A Pool shares mirrors between the tabs of one user.
package table

import (
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// maxCell is the most bytes that a cell keeps. Messages of events can be much longer.
const maxCell = 400

// Column describes the cells at one index of all rows.
type Column struct {
	Name string `json:"name"`
	// Time means that cells are RFC 3339 times, or empty. The browser shows them as ages.
	Time bool `json:"time,omitempty"`
	// Wide marks the columns that kubectl shows only with -o wide.
	Wide bool `json:"wide,omitempty"`
	// Width is the length of the longest cell so far, so that columns hold still while scrolling.
	Width int `json:"width"`
}

// Row is one object. It is immutable.
type Row struct {
	Namespace string   `json:"namespace,omitempty"`
	Name      string   `json:"name"`
	UID       string   `json:"uid"`
	Cells     []string `json:"cells"`
	// text is what a filter searches: namespace, cells and labels, in lower case.
	text string
}

type key struct{ namespace, name string }

// apiTable is the part of a metav1.Table that is used. Decoding skips the rest without allocating.
type apiTable struct {
	Metadata metav1.ListMeta                `json:"metadata"`
	Columns  []metav1.TableColumnDefinition `json:"columnDefinitions"`
	Rows     []apiRow                       `json:"rows"`
}

type apiRow struct {
	Cells  []any `json:"cells"`
	Object struct {
		Metadata struct {
			Namespace string            `json:"namespace"`
			Name      string            `json:"name"`
			UID       string            `json:"uid"`
			Created   string            `json:"creationTimestamp"`
			Labels    map[string]string `json:"labels"`
		} `json:"metadata"`
	} `json:"object"`
}

// ageColumns are those of built-in kinds that hold an age but are declared as strings.
var ageColumns = []string{"Age", "Last Seen", "First Seen", "Last Schedule"}

func columnsOf(definitions []metav1.TableColumnDefinition) []Column {
	columns := make([]Column, len(definitions))
	for i, d := range definitions {
		columns[i] = Column{Name: d.Name, Time: d.Type == "date" || slices.Contains(ageColumns, d.Name), Wide: d.Priority > 0}
	}
	return columns
}

// newRow converts a row, and widens the columns to fit it. The API server renders ages as text,
// which would go stale in a mirror, so they become times.
func newRow(from apiRow, columns []Column, now time.Time) *Row {
	meta := from.Object.Metadata
	row := &Row{Namespace: meta.Namespace, Name: meta.Name, UID: meta.UID, Cells: make([]string, len(columns))}
	words := []string{meta.Namespace, meta.Name}
	for i := range min(len(columns), len(from.Cells)) {
		cell, column := cellText(from.Cells[i]), &columns[i]
		switch {
		case column.Name == "Age":
			cell = meta.Created
		case column.Time:
			cell = timeOf(cell, now)
		case column.Name == "Restarts":
			cell, _, _ = strings.Cut(cell, " (") // "3 (5m ago)"
			fallthrough
		default:
			words = append(words, cell)
			column.Width = max(column.Width, utf8.RuneCountInString(cell))
		}
		row.Cells[i] = cell
	}
	for _, name := range slices.Sorted(maps.Keys(meta.Labels)) {
		words = append(words, name+"="+meta.Labels[name])
	}
	row.text = strings.ToLower(strings.Join(words, "\n"))
	return row
}

func cellText(cell any) string {
	text, ok := cell.(string)
	if !ok && cell != nil {
		encoded, _ := json.Marshal(cell) // It was decoded from JSON.
		text = string(encoded)
	}
	switch {
	case text == "<none>" || text == "<unset>":
		return ""
	case len(text) > maxCell:
		return strings.ToValidUTF8(text[:maxCell], "") + "…"
	}
	return text
}

var (
	agePart  = regexp.MustCompile(`(\d+)([smhdy])`)
	ageUnits = map[string]time.Duration{"s": time.Second, "m": time.Minute, "h": time.Hour, "d": 24 * time.Hour, "y": 365 * 24 * time.Hour}
)

// timeOf converts an age such as "3d4h" to a time. It returns "" for cells such as "<unknown>".
func timeOf(cell string, now time.Time) string {
	if t, err := time.Parse(time.RFC3339, cell); err == nil {
		return t.UTC().Format(time.RFC3339)
	}
	age, _, _ := strings.Cut(cell, " ")
	parts := agePart.FindAllStringSubmatch(age, -1)
	if parts == nil {
		return ""
	}
	for _, part := range parts {
		n, _ := strconv.Atoi(part[1])
		now = now.Add(-time.Duration(n) * ageUnits[part[2]])
	}
	return now.UTC().Format(time.RFC3339)
}
