package resident

import (
	"os"
	"strconv"
	"strings"
	"testing"
)

// The process lives on, with less of its file in memory.
func TestTrim(t *testing.T) {
	before := fromFiles(t)
	if err := Trim(); err != nil {
		t.Fatal(err)
	}
	if after := fromFiles(t); after >= before {
		t.Errorf("%d KB from files before, %d after", before, after)
	}
}

func fromFiles(t *testing.T) int {
	t.Helper()
	status, err := os.ReadFile("/proc/self/status")
	if err != nil {
		t.Fatal(err)
	}
	total := 0
	for _, kind := range []string{"RssFile:", "RssShmem:"} { // the second: of a program on a tmpfs, as /tmp often is
		_, rest, _ := strings.Cut(string(status), kind)
		kb, err := strconv.Atoi(strings.Fields(rest)[0])
		if err != nil {
			t.Fatal(err)
		}
		total += kb
	}
	return total
}

func TestGarbageIsInProportion(t *testing.T) {
	const mb = 1 << 20
	for _, c := range []struct {
		live, allocated int64
		want            int
	}{
		{0, 0, 40}, {8 * mb, 0, 40}, {8 * mb, 20 * mb, 40}, {8 * mb, 32 * mb, 90}, {mb, 100 * mb, 400},
		{32 * mb, 1000 * mb, 114}, {256 * mb, 20 * mb, 40}, {256 * mb, 1000 * mb, 49}, {4096 * mb, 100 * mb, 40},
	} {
		if got := garbagePercent(c.live, c.allocated); got != c.want {
			t.Errorf("%d bytes live and %d allocated: %d %%, want %d", c.live, c.allocated, got, c.want)
		}
	}
}

func TestMemoryIsReleasedOnlyWhenQuiet(t *testing.T) {
	const mb = 1 << 20
	released, previous := usage{live: 400 * mb, held: 450 * mb}, usage{allocated: 1000 * mb}
	for name, c := range map[string]struct {
		now           usage
		grown, shrunk bool
	}{
		"a little garbage": {now: usage{1001 * mb, 400 * mb, 490 * mb}},
		"still busy":       {now: usage{1100 * mb, 100 * mb, 900 * mb}},
		"after a burst":    {now: usage{1001 * mb, 400 * mb, 600 * mb}, grown: true},
		"caches expired":   {now: usage{1001 * mb, 100 * mb, 450 * mb}, shrunk: true},
	} {
		if grown, shrunk := changeSince(released, previous, c.now); grown != c.grown || shrunk != c.shrunk {
			t.Errorf("%s: grown %v, shrunk %v", name, grown, shrunk)
		}
	}
}
