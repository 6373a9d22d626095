// Package schedule parses the cron schedules of CronJobs: a crontab line ("30 4 * * 1-5",
// "@hourly") and the name of a time zone.
package schedule

import (
	"fmt"
	"time"
	_ "time/tzdata" // so that the host needs no time zone database

	"github.com/robfig/cron/v3"
)

// Schedule is a crontab line in a time zone.
type Schedule struct {
	times cron.Schedule
	zone  *time.Location
}

// Parse parses a crontab line. Without a zone, times are in UTC.
func Parse(line string, zone *string) (s Schedule, err error) {
	defer func() { // robfig/cron panics on some lines with a malformed time zone
		if r := recover(); r != nil {
			err = fmt.Errorf("invalid schedule format: %v", r)
		}
	}()
	s.zone = time.UTC
	if zone != nil {
		if s.zone, err = time.LoadLocation(*zone); err != nil {
			return s, err
		}
	}
	s.times, err = cron.ParseStandard(line)
	return s, err
}

// Next returns the first scheduled time after t, or the zero time if there is none within five
// years.
func (s Schedule) Next(t time.Time) time.Time { return s.times.Next(t.In(s.zone)) }

// Last returns the last scheduled time in (from, to], or the zero time.
func (s Schedule) Last(from, to time.Time) (last time.Time) {
	const hour, day = time.Hour, 24 * time.Hour
	// Search backwards in growing windows, so that few times are visited however long ago from is.
	for _, back := range []time.Duration{hour, day, 31 * day, 366 * day, 5 * 366 * day} {
		start := to.Add(-back)
		if start.Before(from) {
			start = from
		}
		for t := s.Next(start); !t.IsZero() && !t.After(to); t = s.Next(t) {
			last = t
		}
		if !last.IsZero() || start.Equal(from) {
			break
		}
	}
	return last
}
