package volumeapi

import (
	"testing"
	"time"
)

func TestClaimOverridesClass(t *testing.T) {
	p, err := PolicyOf(
		map[string]string{prefix + "backup-keep": "3", prefix + "standby-every": "5m", prefix + "backup-schedule": "never"},
		map[string]string{prefix + "standby-every": "never", prefix + "backup-schedule": "30 2 * * *\n", "other": "x"})
	noon := time.Date(2030, 1, 1, 12, 0, 0, 0, time.FixedZone("", 3600))
	if err != nil || p.Keep != 3 || p.StandbyEvery != 0 || !p.Schedule.Next(noon).Equal(time.Date(2030, 1, 2, 2, 30, 0, 0, time.UTC)) {
		t.Errorf("%+v, %v", p, err)
	}
}

func TestBadPolicies(t *testing.T) {
	for name, values := range map[string][]string{
		"backup-schedule": {"", "daily", "@every 1s", "0 0 30 2 *", "TZ=", "TZ=Europe/Paris @daily"},
		"backup-keep":     {"0", "7d", "1001"},
		"max-pause":       {"0", "never", "2h"},
		"standby-every":   {"true", "10s", "-1h"},
		"standby":         {"1m"},
	} {
		for _, value := range values {
			if _, err := PolicyOf(nil, map[string]string{prefix + name: value}); err == nil {
				t.Errorf("%s=%q is accepted", name, value)
			}
		}
	}
	if _, err := PolicyOf(map[string]string{prefix + "promote-after": "5m"}, nil); err == nil {
		t.Error("a class can ask for automatic promotion")
	}
}
