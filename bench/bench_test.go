package bench

import (
	"os"
	"strings"
	"testing"
	"time"
)

func TestPercentile(t *testing.T) {
	var hundred []time.Duration
	for n := range 100 {
		hundred = append(hundred, time.Duration(n+1))
	}
	for _, tc := range []struct {
		values []time.Duration
		part   float64
		want   time.Duration
	}{
		{nil, 0.5, 0},
		{[]time.Duration{7}, 0.5, 7},
		{[]time.Duration{7}, 0.999, 7},
		{hundred, 0, 1},
		{hundred, 0.5, 50},
		{hundred, 0.99, 99},
		{hundred, 0.999, 100},
		{hundred, 1, 100},
	} {
		if got := percentile(tc.values, tc.part); got != tc.want {
			t.Errorf("percentile %v of %d values: %d, want %d", tc.part, len(tc.values), got, tc.want)
		}
	}
}

func TestMedian(t *testing.T) {
	for _, tc := range []struct {
		values []int
		want   int
	}{{nil, 0}, {[]int{3}, 3}, {[]int{9, 1, 5}, 5}, {[]int{9, 1, 5, 3}, 3}} {
		if got := median(tc.values); got != tc.want {
			t.Errorf("median of %v: %d, want %d", tc.values, got, tc.want)
		}
	}
}

func TestKeysDiffer(t *testing.T) {
	seen := map[string]bool{}
	for n := range 100_000 {
		seen[key(n)] = true
	}
	if len(seen) != 100_000 {
		t.Errorf("100000 numbers have %d names", len(seen))
	}
}

func TestParseProc(t *testing.T) {
	// The name of a program may look like the fields that follow it.
	cpu, err := parseStat([]byte("4711 (a) S 1 2) S 1 4711 4711 0 -1 4194304 2000 0 3 0 250 50 9 9 20 0 12 0 100 1000 200\n"))
	if want := 3 * time.Second; err != nil || cpu != want {
		t.Errorf("processor time: %v, %v; want %v", cpu, err, want)
	}
	busy, err := parseBusy([]byte("cpu  100 10 50 90000 800 1 2 7 60 0\ncpu0 50 5 25 45000 400 0 1 3 30 0\n"))
	if want := 1700 * time.Millisecond; err != nil || busy != want {
		t.Errorf("the machine's processor time: %v, %v; want %v", busy, err, want)
	}
	disks := []byte("   7       0 loop0 1 2 3 4 5 6 7 8 0 0 0\n 254       1 vda1 100 0 800 5 60 7 480 9 0 1 2\n")
	written, err := parseDisk(disks, 254, 1)
	if err != nil || written != 480*512 {
		t.Errorf("bytes written: %d, %v; want %d", written, err, 480*512)
	}
	resident, err := parseField([]byte("VmPeak:\t  999 kB\nVmRSS:\t   123 kB\n"), "VmRSS")
	if err != nil || resident != 123 {
		t.Errorf("memory: %d, %v; want 123", resident, err)
	}
	for name, err := range map[string]error{
		"stat":  second(parseStat([]byte("4711 (a) S 1"))),
		"busy":  second(parseBusy([]byte("intr 1 2 3 4 5 6 7 8 9"))),
		"field": second(parseField([]byte("VmPeak: 2 kB\n"), "VmRSS")),
	} {
		if err == nil {
			t.Errorf("%s: broken text is accepted", name)
		}
	}
}

func second[T any](_ T, err error) error { return err }

// The whole table, from samples to text.
func TestTable(t *testing.T) {
	run := func(system string, pair, operations int, p50 time.Duration) Sample {
		return Sample{
			Pair: pair, Row: "put", Members: 3, System: system, Operations: operations, Took: 2 * time.Second,
			P50: p50, P99: 2 * p50, P999: 3 * p50, CPU: time.Second, Written: int64(operations) * 1024, Resident: 64e6, Disk: 1.5e9, Others: 0.01 * float64(pair),
		}
	}
	samples := []Sample{
		run("xebec", 1, 100_000, 900*time.Microsecond), run("etcd", 1, 20_000, 3*time.Millisecond),
		run("xebec", 2, 120_000, 800*time.Microsecond), run("etcd", 2, 24_000, 2*time.Millisecond),
		run("xebec", 3, 110_000, 700*time.Microsecond), run("etcd", 3, 22_000, 4*time.Millisecond),
		{Pair: 1, Row: "restart", Members: 1, System: "xebec", P50: 300 * time.Millisecond, P99: 300 * time.Millisecond, P999: 300 * time.Millisecond, Took: time.Second},
		{Pair: 1, Row: "restart", Members: 1, System: "etcd", Error: "it is on fire"},
	}
	var got strings.Builder
	if err := Table(&got, samples); err != nil {
		t.Fatal(err)
	}
	want, err := os.ReadFile("testdata/table.txt")
	if err != nil {
		t.Fatal(err)
	}
	if got.String() != string(want) {
		t.Errorf("got:\n%s\nwant:\n%s", got.String(), want)
	}
}

func TestProgramPagesAreCounted(t *testing.T) {
	const mappings = `00400000-042df000 r-xp 00000000 fe:00 1    /bin/my store
Rss:                3000 kB
Anonymous:             0 kB
09004000-09181000 rw-p 08c04000 fe:00 1    /bin/my store
Rss:                 200 kB
Anonymous:           100 kB
74904c00000-74906000000 rw-p 00000000 00:00 0
Rss:                  20 kB
Anonymous:            20 kB
7f5460d20000-7f5461100000 r--s 00000000 fe:00 2    /data/db
Rss:                   3 kB
Anonymous:             0 kB
`
	if got := parseProgram([]byte(mappings), "/bin/my store"); got != 3100<<10 {
		t.Errorf("got %d KiB, want 3100", got>>10)
	}
}

func TestServersThatHaveNotStartedKeepTheirAddresses(t *testing.T) {
	taken := map[string]bool{}
	for range 2 {
		servers := &Servers{}
		defer servers.Close()
		addresses, err := servers.Addresses(3)
		if err != nil {
			t.Fatal(err)
		}
		for _, address := range addresses {
			taken[address] = true
		}
	}
	if len(taken) != 6 {
		t.Errorf("want 6 different addresses, got %v", taken)
	}
}
