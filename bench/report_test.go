package bench

import (
	"bytes"
	"encoding/xml"
	"errors"
	"io"
	"strings"
	"testing"
	"time"
)

// The report has a section for every kind of data, and every chart is well-formed and within its
// frame.
func TestReport(t *testing.T) {
	var samples []Sample
	for _, system := range []string{"xebec", "etcd"} {
		for _, row := range []string{"put, 1 in flight", "put, 64 in flight", "kill <leader>"} {
			s := Sample{Row: row, Members: 1, System: system, Took: time.Second}
			o := Outcome{Operations: 200}
			for n := range o.Operations {
				o.Latencies = append(o.Latencies, time.Duration(n+1)*time.Microsecond)
			}
			if strings.HasPrefix(row, "kill") {
				o.Acknowledged = []int{5, 5, 0, 0, 5}
			}
			s.setOutcome(o)
			s.Course = []Moment{{0, 1, 0}, {time.Second, 1 << 20, 1 << 10}, {2 * time.Second, 2 << 20, 1 << 11}}
			samples = append(samples, s)
		}
	}
	samples = append(samples, Sample{Row: "broken", Members: 1, System: "etcd", Error: "it <failed>"})
	var page bytes.Buffer
	if err := Report(&page, samples); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"Throughput against clients", "Latency", "When a leader goes", "Memory while", "Disk while", "put, N in flight", "it &lt;failed&gt;"} {
		if !strings.Contains(page.String(), want) {
			t.Errorf("the page lacks %q", want)
		}
	}
	pictures := 0
	for _, part := range strings.Split(page.String(), "<svg")[1:] {
		picture, _, _ := strings.Cut(part, "</svg>")
		pictures++
		decoder := xml.NewDecoder(strings.NewReader("<svg" + picture + "</svg>"))
		for {
			if _, err := decoder.Token(); errors.Is(err, io.EOF) {
				break
			} else if err != nil {
				t.Fatalf("picture %d: %v in %s", pictures, err, picture)
			}
		}
		if strings.Contains(picture, "NaN") || strings.Contains(picture, "Inf") {
			t.Errorf("picture %d has places that are no numbers: %s", pictures, picture)
		}
	}
	if want := 2 + 1 + 3 + 1 + 3 + 3; pictures != want {
		t.Errorf("%d pictures, want %d", pictures, want)
	}
	if err := Report(io.Discard, nil); err != nil {
		t.Errorf("a report of nothing: %v", err)
	}
}
