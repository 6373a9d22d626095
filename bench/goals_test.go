package bench

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// A goal whose row was renamed would silently never be judged. Package api has the same test for
// its rows.
func TestGoalsHaveRows(t *testing.T) {
	titles := map[string]int{"": 1}
	suite := Suite{Rows: slices.Concat(Rows, LongRows), Systems: []System{{}}, Pairs: 1}
	for _, r := range suite.plan() {
		for _, row := range r.rows {
			titles[title(row.Name, r.members)]++
		}
	}
	nodeBenchmark, err := os.ReadFile("../test/node/bench_test.go") // a test file cannot be imported
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range regexp.MustCompile(`"(node: .*?)"`).FindAllSubmatch(nodeBenchmark, -1) {
		titles[string(name[1])]++
	}
	for _, g := range goals {
		for _, row := range []string{g.row, g.beside} {
			if titles[row] != 1 && !strings.HasPrefix(row, "API ") && !strings.HasPrefix(row, "cluster ") {
				t.Errorf("%d rows are called %q", titles[row], row)
			}
		}
	}
}

func TestVerdicts(t *testing.T) {
	run := func(row, system string, operations int, p50 time.Duration) Sample {
		return Sample{Row: row, Members: 1, System: system, Operations: operations, Took: time.Second, P50: p50 * time.Millisecond}
	}
	got := strings.Join(verdicts([]goal{
		{"put", throughput, ofPeer(3)},
		{"put", throughput, ofPeer(4)},
		{"put", p50, ofPeer(0.5)},
		{"put", p50, within(time.Millisecond)},
		{"put", p50, above("get", time.Millisecond)},
		{"put", p50, above("list", time.Hour)},
		{"put", p50, ofOwn("get", 1.5)},
		{"get", p50, ofPeer(1)},
	}, []Sample{run("put", "xebec", 300, 2), run("put", "etcd", 100, 5), run("get", "xebec", 1, 1)}), "\n")
	const want = `
              xebec     etcd  ratio       goal
put  ops/s      300      100      3        ≥ 3     met
put  ops/s      300      100      3        ≥ 4  missed
put  p50    2.00 ms  5.00 ms    0.4      ≤ 0.5     met
put  p50    2.00 ms  5.00 ms    0.4  ≤ 1.00 ms  missed
put  p50    2.00 ms  5.00 ms    0.4  ≤ 2.00 ms     met
put  p50    2.00 ms  5.00 ms    0.4  ≤ 1.50 ms  missed
3 of 6 goals are met.`
	if got != want {
		t.Errorf("got:%s\nwant:%s", got, want)
	}
}

// A selected row runs after the row that writes its data, and without its siblings.
func TestSelect(t *testing.T) {
	var got []string
	for _, row := range Select(Rows, func(r Row) bool { return r.Name == "count 1M keys" }) {
		for _, row := range row.Series() {
			got = append(got, row.Name)
		}
	}
	if want := []string{"load 1M keys", "count 1M keys"}; !slices.Equal(got, want) {
		t.Errorf("selected %q, want %q", got, want)
	}
}

func TestVerdictsOfSeveralBenchmarks(t *testing.T) {
	samples := []Sample{
		{System: "xebec", Row: "put", Members: 1, P50: 1}, {System: "etcd", Row: "put", Members: 1, P50: 4},
		{System: "xebec", Row: "bind", Members: 1, P50: 3}, {System: "kubernetes", Row: "bind", Members: 1, P50: 4},
	}
	got := strings.Join(verdicts([]goal{{"put", p50, ofPeer(0.5)}, {"bind", p50, ofPeer(0.5)}}, samples), "\n")
	if !strings.Contains(got, "1 of 2 goals are met") {
		t.Errorf("each goal must be judged against the peer of its row:\n%s", got)
	}
}
