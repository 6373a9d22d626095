package table

import (
	"cmp"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/api/resource"
)

// maxWindow is the most rows that one Window has.
const maxWindow = 200

// View says which rows a browser shows.
type View struct {
	// Filter is words that must all occur in a row's namespace, cells or labels, in any case. A word
	// that starts with "!" must not occur.
	Filter string `json:"filter"`
	// Sort is the name of a column, after a "-" for descending order. Ties, and all rows if there is
	// no such column, are ordered by namespace and name. Times sort as ages: the newest first.
	Sort   string `json:"sort"`
	Offset int    `json:"offset"`
	Limit  int    `json:"limit"`
	// Extra is set by the server, or nil.
	Extra *Extra `json:"-"`
}

// Extra is columns from another source than the list. They can be sorted by, but not filtered.
type Extra struct {
	Columns []Column
	Cells   func(*Row) []string // one for each column
}

// Window is the part of a list that a View selects.
type Window struct {
	Columns []Column `json:"columns"`
	Rows    []*Row   `json:"rows"`
	Offset  int      `json:"offset"`
	Matches int      `json:"matches"` // rows that pass the filter
	Total   int      `json:"total"`
	// Loading means that more rows are on their way from the API server.
	Loading bool `json:"loading,omitempty"`
}

// window filters and sorts rows in place.
func (v View) window(columns []Column, rows []*Row) Window {
	w := Window{Columns: columns, Total: len(rows)}
	words := strings.Fields(strings.ToLower(v.Filter))
	rows = slices.DeleteFunc(rows, func(r *Row) bool { return !matches(r.text, words) })
	sortsByExtra := false // Only then do all rows need those cells.
	if v.Extra != nil {
		w.Columns = slices.Concat(columns, v.Extra.Columns)
		sortsByExtra = slices.ContainsFunc(v.Extra.Columns, func(c Column) bool { return c.Name == strings.TrimPrefix(v.Sort, "-") })
	}
	if sortsByExtra {
		v.Extra.addTo(rows)
	}
	slices.SortFunc(rows, v.order(w.Columns))
	limit := min(max(v.Limit, 1), maxWindow)
	w.Matches, w.Offset = len(rows), max(0, min(v.Offset, len(rows)-limit))
	w.Rows = append([]*Row{}, rows[w.Offset:min(len(rows), w.Offset+limit)]...)
	if v.Extra != nil && !sortsByExtra {
		v.Extra.addTo(w.Rows)
	}
	return w
}

// addTo replaces rows, which other views share, with extended copies.
func (e *Extra) addTo(rows []*Row) {
	for i, row := range rows {
		rows[i] = new(*row)
		rows[i].Cells = slices.Concat(row.Cells, e.Cells(row))
	}
}

func matches(text string, words []string) bool {
	for _, word := range words {
		word, negated := strings.CutPrefix(word, "!")
		if word != "" && strings.Contains(text, word) == negated {
			return false
		}
	}
	return true
}

func (v View) order(columns []Column) func(a, b *Row) int {
	name, descending := strings.CutPrefix(v.Sort, "-")
	i := slices.IndexFunc(columns, func(c Column) bool { return c.Name == name })
	return func(a, b *Row) (order int) {
		switch {
		case i < 0:
			order = cmp.Compare(a.Namespace, b.Namespace)
		case columns[i].Time:
			order = cmp.Compare(b.Cells[i], a.Cells[i])
		default:
			order = compareCells(a.Cells[i], b.Cells[i])
		}
		if descending {
			order = -order
		}
		if order == 0 {
			order = cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Name, b.Name))
		}
		return order
	}
}

// compareCells orders sizes by value (500Mi before 1Gi), and other text with runs of digits as
// numbers (web-2 before web-10).
func compareCells(a, b string) int {
	if a == b {
		return 0
	}
	if x, ok := size(a); ok {
		if y, ok := size(b); ok {
			return x.Cmp(y)
		}
	}
	for a != "" && b != "" {
		n, m := digits(a), digits(b)
		if n == 0 || m == 0 {
			n, m = 1, 1
		}
		if order := cmp.Or(cmp.Compare(n, m), cmp.Compare(a[:n], b[:m])); order != 0 {
			return order
		}
		a, b = a[n:], b[m:]
	}
	return cmp.Compare(len(a), len(b))
}

func size(cell string) (resource.Quantity, bool) {
	if digits(cell) == 0 || !strings.HasSuffix(cell, "i") {
		return resource.Quantity{}, false
	}
	q, err := resource.ParseQuantity(cell)
	return q, err == nil
}

// digits returns the number of digits that s starts with.
func digits(s string) (n int) {
	for n < len(s) && '0' <= s[n] && s[n] <= '9' {
		n++
	}
	return n
}
