package soak

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/xebec-io/xebec/test/internal/hosttest"
)

// gauges are scripts that print a host's use of a resource. Files may vanish while they run.
var gauges = map[string]string{
	"memory (MiB)": `cat /proc/[0-9]*/status | awk '/^RssAnon:/ { sum += $2 } END { print int(sum / 1024) }'`,
	"descriptors":  `find /proc/[0-9]*/fd -type l | wc -l`,
	"mounts":       `wc -l </proc/self/mounts`,
	"rules":        `nft list ruleset | wc -l`,
	"disk (MiB)":   `du -cxm /var/lib /var/log | tail -n 1 | cut -f 1`,
}

// usage measures the hosts that are never restarted, and the backups.
func (c *cluster) usage() map[string]int {
	usage := map[string]int{}
	record := func(name, text string) {
		n, err := strconv.Atoi(strings.TrimSpace(text))
		if err != nil {
			c.Fatalf("%s: %v", name, err)
		}
		usage[name] = n
	}
	for role, h := range map[string]*hosttest.Host{"master": c.masters[0], "node": c.nodes[0]} {
		for name, script := range gauges {
			record(role+": "+name, h.Run("exec 2>/dev/null; "+script))
		}
	}
	for role, path := range map[string]string{"master": "/metrics", "node": "/api/v1/nodes/" + c.nodes[0].Name + "/proxy/metrics"} {
		_, rest, _ := strings.Cut(c.Kubectl("get", "--request-timeout=1m", "--raw", path), "\ngo_goroutines ")
		value, _, _ := strings.Cut(rest, "\n")
		record(role+": goroutines", value)
	}
	record("backups (MiB)", c.masters[0].Run("du -sm "+c.backups+" 2>/dev/null | cut -f 1"))
	return usage
}

// floors returns the least sample of each quarter. A leak raises it, and a passing peak does not.
func floors(samples []int) (least [4]int) {
	for i := range least {
		least[i] = slices.Min(samples[i*len(samples)/4 : (i+1)*len(samples)/4])
	}
	return least
}

// level reports whether the last quarter's floor is within a tenth and five units of the third's.
func level(samples []int) bool {
	least := floors(samples)
	return least[3] <= least[2]+least[2]/10+5
}

func checkLevel(t *testing.T, samples map[string][]int) {
	for _, name := range slices.Sorted(maps.Keys(samples)) {
		if line := fmt.Sprintf("%s: least in each quarter %v", name, floors(samples[name])); level(samples[name]) {
			t.Log(line)
		} else {
			t.Errorf("%s: it grows", line)
		}
	}
}

// checkVolumeBackups checks that the schedule still runs, and that it deletes old backups.
func (c *cluster) checkVolumeBackups() {
	c.Eventually("the database has only recent backups", func() error {
		times := strings.Fields(c.Kubectl("get", "volumebackups", "-o", "jsonpath={.items[*].metadata.creationTimestamp}"))
		if len(times) == 0 || slices.Min(times) < time.Now().UTC().Add(-8*time.Minute).Format(time.RFC3339) {
			return fmt.Errorf("they are from %v", times)
		}
		return nil
	})
}

func TestLevel(t *testing.T) {
	for name, tc := range map[string]struct {
		samples []int
		want    bool
	}{
		"a leak":    {[]int{100, 110, 120, 130, 140, 150, 160, 170}, false},
		"a warm-up": {[]int{10, 40, 70, 90, 100, 100, 100, 100}, true},
		"peaks":     {[]int{100, 100, 100, 300, 100, 100, 100, 900}, true},
	} {
		if level(tc.samples) != tc.want {
			t.Errorf("%s: want %v", name, tc.want)
		}
	}
}
