package bench

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
)

// column is a figure of the table. A value of 0 was not measured.
type column struct {
	name   string
	value  func(s Sample) float64
	format func(float64) string
}

var (
	throughput = column{"ops/s", Sample.PerSecond, significant}
	p50        = column{"p50", func(s Sample) float64 { return float64(s.P50) }, duration}
	p99        = column{"p99", func(s Sample) float64 { return float64(s.P99) }, duration}
	p999       = column{"p99.9", func(s Sample) float64 { return float64(s.P999) }, duration}
	gap        = column{"gap", func(s Sample) float64 { return float64(s.Gap) }, duration}
	cpu        = column{"CPU/op", func(s Sample) float64 { return perOperation(s, float64(s.CPU)) }, duration}
	written    = column{"written/op", func(s Sample) float64 { return perOperation(s, float64(s.Written)) }, size}
	memory     = column{"memory", func(s Sample) float64 { return float64(s.Resident) }, size}
	unshared   = column{"unshared", func(s Sample) float64 { return float64(s.Unshared) }, size}
	peak       = column{"peak", func(s Sample) float64 { return float64(s.peak()) }, size}
	disk       = column{"disk", func(s Sample) float64 { return float64(s.Disk) }, size}

	columns = []column{throughput, p50, p99, p999, gap, cpu, written, memory, unshared, peak, disk}
)

func perOperation(s Sample, whole float64) float64 {
	if s.Operations == 0 {
		return 0
	}
	return whole / float64(s.Operations)
}

// Table writes the medians of each row and system, the ratio of the first system to the second, and
// which goals are met.
func Table(out io.Writer, samples []Sample) error {
	header := []string{"", ""}
	for _, c := range columns {
		header = append(header, c.name)
	}
	lines := [][]string{append(header, "spread", "others")}
	var failures []string
	for _, group := range grouped(samples, func(s Sample) string { return title(s.Row, s.Members) }) {
		row := title(group[0].Row, group[0].Members)
		name := row // only on the first line
		var medians [][]float64
		for _, runs := range grouped(group, func(s Sample) string { return s.System }) {
			good := slices.DeleteFunc(slices.Clone(runs), func(s Sample) bool { return s.Error != "" })
			if len(good) < len(runs) {
				i := slices.IndexFunc(runs, func(s Sample) bool { return s.Error != "" })
				failures = append(failures, fmt.Sprintf("%s: %s failed in %d of %d runs: %s", row, runs[0].System, len(runs)-len(good), len(runs), runs[i].Error))
			}
			line, figures := []string{name, runs[0].System}, []float64{}
			for _, c := range columns {
				m := median(each(good, c.value))
				figures = append(figures, m)
				line = append(line, orDash(m, c.format))
			}
			lines = append(lines, append(line, spread(good), others(good)))
			medians, name = append(medians, figures), ""
		}
		if len(medians) == 2 {
			line := []string{"", "ratio"}
			for i := range columns {
				line = append(line, orDash(ratio(medians[0][i], medians[1][i]), func(r float64) string { return fmt.Sprintf("%.2f", r) }))
			}
			lines = append(lines, line)
		}
		lines = append(lines, nil)
	}
	text := append(aligned(lines), "Medians. CPU, memory and disk are those of all servers, unshared the memory without their program files, peak the most memory that was seen, written what the disk was given; others is the most that the rest of the machine took in one run.")
	_, err := fmt.Fprintln(out, strings.Join(slices.Concat(text, failures, verdicts(goals, samples)), "\n"))
	return err
}

// title returns a row's name including its cluster size.
func title(row string, members int) string {
	if members == 1 {
		return row
	}
	return fmt.Sprintf("%s, %d members", row, members)
}

// grouped groups samples by key, in the order of first appearance.
func grouped(samples []Sample, key func(Sample) string) [][]Sample {
	var groups [][]Sample
	place := map[string]int{}
	for _, s := range samples {
		i, known := place[key(s)]
		if !known {
			i = len(groups)
			place[key(s)] = i
			groups = append(groups, nil)
		}
		groups[i] = append(groups[i], s)
	}
	return groups
}

func each(samples []Sample, value func(Sample) float64) []float64 {
	var values []float64
	for _, s := range samples {
		values = append(values, value(s))
	}
	return values
}

// spread is the range of the runs as a fraction of their median. It uses the throughput, or the
// median latency for rows without one.
func spread(runs []Sample) string {
	values := each(runs, Sample.PerSecond)
	if median(values) == 0 {
		values = each(runs, func(s Sample) float64 { return float64(s.P50) })
	}
	if len(values) < 2 || median(values) == 0 {
		return "-"
	}
	return percent((slices.Max(values) - slices.Min(values)) / median(values))
}

// others is the highest share of CPU that other processes had in any run. It reveals a disturbed
// run.
func others(runs []Sample) string {
	if len(runs) == 0 {
		return "-"
	}
	return percent(slices.Max(each(runs, func(s Sample) float64 { return s.Others })))
}

func ratio(ours, theirs float64) float64 {
	if theirs == 0 {
		return 0
	}
	return ours / theirs
}

func orDash(value float64, format func(float64) string) string {
	if value == 0 {
		return "-"
	}
	return format(value)
}

func percent(part float64) string { return fmt.Sprintf("%.0f %%", part*100) }

// duration takes nanoseconds.
func duration(ns float64) string {
	switch {
	case ns >= float64(time.Second):
		return significant(ns/1e9) + " s"
	case ns >= float64(time.Millisecond):
		return significant(ns/1e6) + " ms"
	default:
		return significant(ns/1e3) + " µs"
	}
}

func size(bytes float64) string {
	for _, unit := range []string{"B", "KB", "MB"} {
		if bytes < 1000 {
			return significant(bytes) + " " + unit
		}
		bytes /= 1000
	}
	return significant(bytes) + " GB"
}

// significant formats a number with three significant digits, or with all digits before the decimal
// point if there are more.
func significant(n float64) string {
	digits := 0
	if n > 0 {
		digits = max(0, 2-int(math.Floor(math.Log10(n))))
	}
	return fmt.Sprintf("%.*f", min(digits, 3), n)
}

// aligned pads the cells: names to the left, figures to the right.
func aligned(lines [][]string) []string {
	var widths []int
	for _, line := range lines {
		for i, cell := range line {
			if i == len(widths) {
				widths = append(widths, 0)
			}
			widths[i] = max(widths[i], utf8.RuneCountInString(cell))
		}
	}
	var texts []string
	for _, line := range lines {
		var b strings.Builder
		for i, cell := range line {
			padding := strings.Repeat(" ", widths[i]-utf8.RuneCountInString(cell))
			if i < 2 {
				b.WriteString(cell + padding + "  ")
			} else {
				b.WriteString(padding + cell + "  ")
			}
		}
		texts = append(texts, strings.TrimRight(b.String(), " "))
	}
	return texts
}

// String describes a run in one line.
func (s Sample) String() string {
	text := title(s.Row, s.Members) + ": " + s.System
	if s.Error != "" {
		return text + " failed: " + s.Error
	}
	for _, c := range columns {
		if value := c.value(s); value != 0 {
			text += fmt.Sprintf("  %s %s", c.name, c.format(value))
		}
	}
	return text + "  others " + percent(s.Others)
}
