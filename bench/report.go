package bench

import (
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

//go:embed report.html
var reportPage string

// Report writes all samples as one self-contained HTML page with the table and charts.
func Report(out io.Writer, samples []Sample) error {
	var table strings.Builder
	if err := Table(&table, samples); err != nil {
		return err
	}
	good := slices.DeleteFunc(slices.Clone(samples), func(s Sample) bool { return s.Error != "" })
	page, err := template.New("report").Parse(reportPage)
	if err != nil {
		return err
	}
	var systems []string
	for _, runs := range grouped(samples, func(s Sample) string { return s.System }) {
		systems = append(systems, runs[0].System)
	}
	return page.Execute(out, map[string]any{
		"Table":   table.String(),
		"Systems": systems,
		"About":   about(samples),
		"Chapters": []chapter{
			{"Throughput against clients", "More requests in flight, the same servers.", throughputs(good, systems)},
			{"Latency", "How long the slowest part of all requests took at least. The medians of all runs.", distributions(good, systems)},
			{"When a leader goes", "Acknowledged writes around the end of the first leader, of 500 that are sent each second. The median run.", outages(good, systems)},
			{"Memory while it happens", "Resident memory of all servers.", courses(good, systems, func(m Moment) int64 { return m.Resident })},
			{"Disk while it happens", "Space that their files occupy.", courses(good, systems, func(m Moment) int64 { return m.Disk })},
		},
	})
}

type chapter struct {
	Title, Text string
	Charts      []chart
}

// about describes the origin of the samples.
func about(samples []Sample) string {
	if len(samples) == 0 {
		return "No results."
	}
	first := samples[0]
	return fmt.Sprintf("%s, commit %s, on %s; %d runs", first.Time.Format(time.DateOnly), first.Commit, first.Machine, len(samples))
}

// bySystem makes one line for each system that has runs; its place decides the colour.
func bySystem(runs []Sample, systems []string, line func([]Sample) []point) []series {
	var lines []series
	for _, system := range systems {
		own := slices.DeleteFunc(slices.Clone(runs), func(s Sample) bool { return s.System != system })
		one := series{Name: system}
		if len(own) > 0 {
			one.Points = line(own)
		}
		lines = append(lines, one)
	}
	return lines
}

func empty(lines []series) bool {
	return !slices.ContainsFunc(lines, func(s series) bool { return len(s.Points) > 0 })
}

var inFlight = regexp.MustCompile(`(\d+) in flight`)

// throughputs puts rows together that differ only in how many requests are in flight.
func throughputs(samples []Sample, systems []string) []chart {
	samples = slices.DeleteFunc(slices.Clone(samples), func(s Sample) bool { return !inFlight.MatchString(s.Row) })
	clients := func(s Sample) float64 {
		n, _ := strconv.Atoi(inFlight.FindStringSubmatch(s.Row)[1])
		return float64(n)
	}
	var charts []chart
	for _, rows := range grouped(samples, func(s Sample) string { return title(inFlight.ReplaceAllString(s.Row, "N in flight"), s.Members) }) {
		counts := grouped(rows, func(s Sample) string { return s.Row })
		if len(counts) < 2 {
			continue
		}
		c := chart{
			Title: title(inFlight.ReplaceAllString(rows[0].Row, "N in flight"), rows[0].Members),
			X:     axis{Label: "in flight", Log: true},
			Y:     axis{Zero: true, Format: significant},
		}
		for _, runs := range counts {
			c.X.Marks = append(c.X.Marks, mark{clients(runs[0]), fmt.Sprint(clients(runs[0]))})
		}
		c.Series = bySystem(rows, systems, func(own []Sample) []point {
			var points []point
			for _, runs := range grouped(own, func(s Sample) string { return s.Row }) {
				points = append(points, point{clients(runs[0]), median(each(runs, Sample.PerSecond))})
			}
			return points
		})
		charts = append(charts, c)
	}
	return charts
}

// distributions plots each row's latency against the fraction of slower requests, on a scale that
// expands the tail.
func distributions(samples []Sample, systems []string) []chart {
	samples = slices.DeleteFunc(slices.Clone(samples), func(s Sample) bool { return len(s.Quantiles) != len(quantileParts) })
	rarity := func(part float64) float64 { return 1 / (1 - part) }
	var charts []chart
	for _, runs := range grouped(samples, func(s Sample) string { return title(s.Row, s.Members) }) {
		charts = append(charts, chart{
			Title: title(runs[0].Row, runs[0].Members),
			X: axis{Label: "part of the requests", Log: true, Marks: []mark{
				{rarity(0), "all"}, {rarity(0.9), "10 %"}, {rarity(0.99), "1 %"}, {rarity(0.999), "0.1 %"}, {rarity(0.9999), "0.01 %"},
			}},
			Y: axis{Log: true, Format: duration},
			Series: bySystem(runs, systems, func(own []Sample) []point {
				var points []point
				for i, part := range quantileParts {
					points = append(points, point{rarity(part), median(each(own, func(s Sample) float64 { return float64(s.Quantiles[i]) }))})
				}
				return points
			}),
		})
	}
	return charts
}

func outages(samples []Sample, systems []string) []chart {
	samples = slices.DeleteFunc(slices.Clone(samples), func(s Sample) bool { return len(s.Acknowledged) == 0 })
	var charts []chart
	for _, runs := range grouped(samples, func(s Sample) string { return title(s.Row, s.Members) }) {
		charts = append(charts, chart{
			Title: title(runs[0].Row, runs[0].Members),
			X:     axis{Label: "since the end of the leader", Format: signed},
			Y:     axis{Zero: true, Format: significant},
			Series: bySystem(runs, systems, func(own []Sample) []point {
				middle := median(each(own, func(s Sample) float64 { return float64(s.P50) }))
				i := slices.IndexFunc(own, func(s Sample) bool { return float64(s.P50) == middle })
				var points []point
				for step, writes := range own[i].Acknowledged {
					at := time.Duration(step)*outageStep - outageBefore
					points = append(points, point{float64(at), float64(writes) * float64(time.Second/outageStep)})
				}
				return points
			}),
		})
	}
	return charts
}

func signed(ns float64) string {
	return strings.TrimSuffix(time.Duration(ns).Round(outageStep).String(), "0s")
}

// courses plots the first run of each system over time. Runs differ in length, so their median
// would be meaningless.
func courses(samples []Sample, systems []string, value func(Moment) int64) []chart {
	samples = slices.DeleteFunc(slices.Clone(samples), func(s Sample) bool { return len(s.Course) < 3 })
	var charts []chart
	for _, runs := range grouped(samples, func(s Sample) string { return title(s.Row, s.Members) }) {
		lines := bySystem(runs, systems, func(own []Sample) []point {
			var points []point
			for _, m := range own[0].Course {
				points = append(points, point{float64(m.After), float64(value(m))})
			}
			return points
		})
		if !empty(lines) {
			charts = append(charts, chart{
				Title: title(runs[0].Row, runs[0].Members), X: axis{Label: "time", Zero: true, Format: duration}, Y: axis{Zero: true, Format: size}, Series: lines,
			})
		}
	}
	return charts
}
