package bench

import (
	"cmp"
	"runtime"
	"slices"
	"time"
)

// Sample is one run of one row against one system. It is a line of JSON in the results.
type Sample struct {
	Time    time.Time `json:"time"`
	Machine string    `json:"machine"`
	Commit  string    `json:"commit"` // of the benchmark, and of Xebec
	Pair    int       `json:"pair"`
	Row     string    `json:"row"`
	Members int       `json:"members"`
	System  string    `json:"system"`
	Error   string    `json:"error,omitempty"` // if there is one, the figures mean nothing

	Operations int             `json:"operations"` // 0: only the latencies mean something
	Took       time.Duration   `json:"took_ns"`
	P50        time.Duration   `json:"p50_ns"`
	P99        time.Duration   `json:"p99_ns"`
	P999       time.Duration   `json:"p999_ns"`
	Max        time.Duration   `json:"max_ns"`
	Gap        time.Duration   `json:"gap_ns,omitempty"`       // the longest time without an answer
	Quantiles  []time.Duration `json:"quantiles_ns,omitempty"` // latencies at quantileParts

	Course       []Moment `json:"course,omitempty"`       // how the servers fared meanwhile
	Acknowledged []int    `json:"acknowledged,omitempty"` // writes in each outageStep from outageBefore the first end of a leader on

	// Of all servers together; 0 where the benchmark did not start them.
	CPU      time.Duration `json:"cpu_ns"`
	Written  int64         `json:"written_bytes"`            // by the disk, whoever asked for it
	Resident int64         `json:"resident_bytes"`           // at the end
	Unshared int64         `json:"unshared_bytes,omitempty"` // Resident without the pages of the program files
	Disk     int64         `json:"disk_bytes"`               // at the end

	Others float64 `json:"others"` // the part of the machine, 0 to 1, that neither servers nor benchmark used
}

// Moment is the servers' combined usage at one time during a load.
type Moment struct {
	After    time.Duration `json:"after_ns"` // since the load began
	Resident int64         `json:"resident_bytes"`
	Disk     int64         `json:"disk_bytes"`
}

// quantileParts are where a latency distribution is kept: ever closer to the slowest request.
var quantileParts = []float64{0, 0.1, 0.25, 0.5, 0.75, 0.9, 0.95, 0.98, 0.99, 0.995, 0.998, 0.999, 0.9995, 0.9998, 0.9999}

// peak is the most memory that the servers were seen with.
func (s Sample) peak() int64 {
	peak := s.Resident
	for _, m := range s.Course {
		peak = max(peak, m.Resident)
	}
	return peak
}

// PerSecond is the throughput.
func (s Sample) PerSecond() float64 {
	if s.Took == 0 {
		return 0
	}
	return float64(s.Operations) / s.Took.Seconds()
}

// setOutcome fills in what the clients saw.
func (s *Sample) setOutcome(o Outcome) {
	s.Operations = o.Operations
	slices.Sort(o.Latencies)
	s.P50, s.P99, s.P999 = percentile(o.Latencies, 0.5), percentile(o.Latencies, 0.99), percentile(o.Latencies, 0.999)
	s.Max = percentile(o.Latencies, 1)
	s.Gap, s.Acknowledged = o.Gap, o.Acknowledged
	if len(o.Latencies) >= 100 {
		for _, part := range quantileParts {
			s.Quantiles = append(s.Quantiles, percentile(o.Latencies, part))
		}
	}
}

// setMeters fills in what the machine did between two readings.
func (s *Sample) setMeters(before, after meters) {
	s.Took = after.at.Sub(before.at)
	s.CPU, s.Written = after.servers-before.servers, after.written-before.written
	others := after.machine - before.machine - s.CPU - (after.self - before.self)
	s.Others = max(0, float64(others)/float64(s.Took)/float64(runtime.NumCPU()))
}

// percentile returns the nearest-rank percentile of sorted values, or 0 if there are none.
func percentile(sorted []time.Duration, part float64) time.Duration {
	if len(sorted) == 0 {
		return 0
	}
	n := int(part * float64(len(sorted)))
	if float64(n) < part*float64(len(sorted)) {
		n++
	}
	return sorted[max(n, 1)-1]
}

func median[T cmp.Ordered](values []T) (m T) {
	if len(values) == 0 {
		return m
	}
	sorted := slices.Sorted(slices.Values(values))
	return sorted[(len(sorted)-1)/2] // of an even number the lower one: always a value that was measured
}
