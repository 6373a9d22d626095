package bench

import (
	"fmt"
	"html/template"
	"math"
	"strings"
)

// chart is a picture of some lines over one another.
type chart struct {
	Title  string
	X, Y   axis
	Series []series
}

// axis maps values to positions and labels.
type axis struct {
	Label  string
	Log    bool // equal ratios are equally far apart
	Zero   bool // begins at 0 even if no value does
	Marks  []mark
	Format func(float64) string // for marks that are found from the values, if Marks is nil
}

type mark struct {
	At    float64
	Label string
}

type series struct {
	Name   string
	Points []point
}

type point struct{ X, Y float64 }

// The size of a picture in its own units, and what stays free for labels.
const (
	chartWidth, chartHeight = 420.0, 240.0
	marginLeft, marginRight = 58.0, 12.0
	marginTop, marginBottom = 10.0, 36.0
	chartMarks              = 4 // about so many on an axis
	plotWidth, plotHeight   = chartWidth - marginLeft - marginRight, chartHeight - marginTop - marginBottom
)

// scale maps values to 0..1.
type scale struct {
	axis
	from, to float64
}

func (a axis) scale(values []float64) scale {
	s := scale{axis: a, from: math.Inf(1), to: math.Inf(-1)}
	for _, m := range a.Marks {
		values = append(values, m.At)
	}
	for _, v := range values {
		if a.Log && v <= 0 {
			continue
		}
		s.from, s.to = min(s.from, v), max(s.to, v)
	}
	if math.IsInf(s.from, 1) {
		s.from, s.to = 1, 2
	}
	if a.Zero && !a.Log {
		s.from = min(s.from, 0)
	}
	if s.from == s.to {
		s.to = s.from + max(1, math.Abs(s.from))
	}
	return s
}

func (s scale) place(v float64) float64 {
	if s.Log {
		return math.Log(max(v, s.from)/s.from) / math.Log(s.to/s.from)
	}
	return (v - s.from) / (s.to - s.from)
}

// marks returns the axis's tick marks, which default to round numbers.
func (s scale) marks() []mark {
	if s.Marks != nil {
		return s.Marks
	}
	var found []mark
	if s.Log {
		for decade := math.Pow(10, math.Floor(math.Log10(s.from))); decade <= s.to; decade *= 10 {
			if decade >= s.from*0.999 {
				found = append(found, mark{decade, s.Format(decade)})
			}
		}
		if len(found) >= 2 {
			return found
		}
		return []mark{{s.from, s.Format(s.from)}, {s.to, s.Format(s.to)}}
	}
	step := math.Pow(10, math.Floor(math.Log10((s.to-s.from)/chartMarks)))
	for _, factor := range []float64{1, 2, 5, 10} {
		if (s.to-s.from)/(step*factor) <= chartMarks+1 {
			step *= factor
			break
		}
	}
	for v := math.Ceil(s.from/step) * step; v <= s.to*1.0001; v += step {
		found = append(found, mark{v, s.Format(v)})
	}
	return found
}

// SVG draws the chart. Colours come from the page's classes s0, s1, ...
func (c chart) SVG() template.HTML {
	var xs, ys []float64
	for _, s := range c.Series {
		for _, p := range s.Points {
			xs, ys = append(xs, p.X), append(ys, p.Y)
		}
	}
	x, y := c.X.scale(xs), c.Y.scale(ys)
	left := func(v float64) float64 { return marginLeft + plotWidth*x.place(v) }
	top := func(v float64) float64 { return marginTop + plotHeight*(1-y.place(v)) }

	var b strings.Builder
	fmt.Fprintf(&b, `<svg viewBox="0 0 %g %g" role="img" aria-label="%s">`, chartWidth, chartHeight, template.HTMLEscapeString(c.Title))
	text := func(class string, px, py float64, label string) {
		fmt.Fprintf(&b, `<text class="%s" x="%.1f" y="%.1f">%s</text>`, class, px, py, template.HTMLEscapeString(label))
	}
	for _, m := range y.marks() {
		fmt.Fprintf(&b, `<line class="grid" x1="%.1f" x2="%.1f" y1="%.1f" y2="%.1f"/>`, marginLeft, chartWidth-marginRight, top(m.At), top(m.At))
		text("y", marginLeft-6, top(m.At)+4, m.Label)
	}
	for _, m := range x.marks() {
		text("x", left(m.At), chartHeight-marginBottom+15, m.Label)
	}
	text("x", marginLeft+plotWidth/2, chartHeight-4, c.X.Label)
	for i, s := range c.Series {
		var path []string
		for _, p := range s.Points {
			path = append(path, fmt.Sprintf("%.1f,%.1f", left(p.X), top(p.Y)))
		}
		fmt.Fprintf(&b, `<polyline class="s%d" points="%s"><title>%s</title></polyline>`, i, strings.Join(path, " "), template.HTMLEscapeString(s.Name))
	}
	b.WriteString("</svg>")
	return template.HTML(b.String())
}
