package input

import (
	"testing"
	"time"
)

func TestParseTime(t *testing.T) {
	now := time.Date(2026, 1, 31, 12, 0, 0, 0, time.FixedZone("", 3600))
	for text, hours := range map[string]float64{
		"90m": 1.5, "2d": 48, "2026-01-31T08:00:00Z": 3, "2026-01-31 08:00:00": 4, "2026-01-30 08:00": 28, "11:30": 0.5, "13:00:00": 23,
	} {
		if got, err := ParseTime(text, now); err != nil || now.Sub(got).Hours() != hours {
			t.Errorf("%s: %v, %v; want %v hours ago", text, got, err, hours)
		}
	}
	for _, text := range []string{"-1h", "10", "yesterday", "25:00", "0001-01-01T00:00:00Z"} {
		if got, err := ParseTime(text, now); err == nil {
			t.Errorf("%s was read as %v", text, got)
		}
	}
}
