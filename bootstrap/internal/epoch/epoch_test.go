package epoch

import (
	"testing"
	"time"

	"github.com/xebec-io/xebec/api/kv"
)

func TestARestoreOvertakesAllEarlierRevisions(t *testing.T) {
	start := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	const backup = 50_000_000
	// The nodes have followed a first restore through a minute of heavy load.
	seen := Next(backup, start) + 60*20_000
	for name, tc := range map[string]struct {
		restored kv.Revision
		now      time.Time
	}{
		"the same backup":                  {backup, start.Add(time.Minute)},
		"a much older one":                 {1000, start.Add(time.Minute)},
		"a backup of the restored cluster": {seen - 1000, start.Add(time.Minute)},
		"that, and the clock is not set":   {seen - 1000, time.Unix(60, 0)},
	} {
		if got := Next(tc.restored, tc.now); got <= seen {
			t.Errorf("%s: the revision is %d, and clients have seen %d", name, got, seen)
		}
	}
}

func TestRestoresOfABackupThatIsAheadOfTheClockHaveAnOrder(t *testing.T) {
	start := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	bumped := Next(0, start) + 1_000_000_000
	if first, second := Next(bumped+50, start.Add(time.Minute)), Next(bumped, start.Add(2*time.Minute)); first < bumped+1_000_000_000 || second <= first {
		t.Errorf("revision %d is restored as %d, and then as %d", bumped, first, second)
	}
}
