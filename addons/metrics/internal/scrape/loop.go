package scrape

import (
	"cmp"
	"context"
	"errors"
	"math"
	"regexp"
	"sync/atomic"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/storage"

	"github.com/xebec-io/xebec/addons/metrics/internal/history"
	"github.com/xebec-io/xebec/internal/kube/eventsink"
)

// errRemoved is the cause with which a loop ends when its target is gone.
var errRemoved = errors.New("the target was removed")

// loop scrapes one target. Only state and remove are used by other goroutines.
type loop struct {
	Target
	scraper *Scraper
	remove  context.CancelCauseFunc
	state   atomic.Pointer[State]

	warned   time.Time // when Failed was last called
	scrapes  uint64
	series   map[string]*series // by their text in the response
	drop     *regexp.Regexp     // the option under which series was filled
	report   [3]series          // up, scrape_duration_seconds and scrape_samples_scraped
	metadata map[string]Metadata
	lastSize int
}

func newLoop(s *Scraper, t Target) *loop {
	l := &loop{Target: t, scraper: s, series: map[string]*series{}}
	for i, name := range []string{"up", "scrape_duration_seconds", "scrape_samples_scraped"} {
		l.report[i].labels = labels.NewBuilder(t.Labels).Set(model.MetricNameLabel, name).Labels()
	}
	l.state.Store(&State{Target: t, Interval: s.options.Load().Interval})
	return l
}

func (l *loop) run(ctx context.Context) {
	for {
		due, ok := history.AwaitInstant(ctx, l.scraper.options.Load().Interval, l.Labels)
		if !ok {
			break
		}
		l.scrape(ctx, due)
	}
	// At shutdown the series stay current: the next process or the other replica continues them.
	if errors.Is(context.Cause(ctx), errRemoved) {
		l.scrapes++
		app, now := l.scraper.db.Appender(context.WithoutCancel(ctx)), time.Now().UnixMilli()
		l.retire(app, now)
		for i := range l.report {
			l.report[i].markStale(app, now)
		}
		l.commit(app)
	}
}

func (l *loop) scrape(ctx context.Context, at time.Time) {
	o, now, start := l.scraper.options.Load(), at.UnixMilli(), time.Now()
	l.scrapes++
	if o.Drop != l.drop {
		l.drop = o.Drop
		l.forgetDropped()
	}
	var samples []sample
	err := l.fetch(ctx, o, func(body []byte, contentType string) (err error) {
		samples, err = l.parse(body, contentType, now, o)
		return err
	})
	if ctx.Err() != nil {
		return
	}
	app := l.scraper.db.Appender(ctx)
	if err != nil {
		l.scrapes++ // what a failed parse has seen does not count
	} else {
		err = l.store(app, samples)
	}
	l.retire(app, now)
	up, duration := 1.0, time.Since(start)
	if err != nil {
		up = 0
	}
	for i, v := range []float64{up, duration.Seconds(), float64(len(samples))} {
		err = cmp.Or(err, l.report[i].append(app, now, v))
	}
	err = cmp.Or(l.commit(app), err)
	if last := l.state.Load().Err; err != nil && l.Failed != nil && (last == nil || last.Error() != err.Error() || at.Sub(l.warned) >= eventsink.RepeatInterval) {
		l.warned = at
		l.Failed(err)
	}
	l.state.Store(&State{Target: l.Target, Time: at, Duration: duration, Interval: o.Interval, Err: err, Metadata: l.metadata})
}

// forgetDropped makes the next parse apply a changed Drop option.
func (l *loop) forgetDropped() {
	for text, s := range l.series {
		if s.labels.IsEmpty() || l.drop != nil && l.drop.MatchString(s.labels.Get(model.MetricNameLabel)) {
			delete(l.series, text)
		}
	}
}

// store appends samples. If there is no room for new series, it still appends to the existing ones.
func (l *loop) store(app storage.Appender, samples []sample) error {
	added := 0
	for _, s := range samples {
		if s.series.ref != 0 {
			continue
		}
		ref, stored := app.(storage.GetRef).GetRef(s.series.labels, s.series.labels.Hash())
		if ref == 0 {
			added++
			continue
		}
		s.series.ref, s.series.labels = ref, stored // shares the memory of the labels
	}
	refused := l.scraper.db.Admit(l.Tenant, added)
	for _, s := range samples {
		if refused != nil && s.series.ref == 0 {
			continue
		}
		if err := s.series.append(app, s.t, s.v); err != nil {
			return err
		}
	}
	return refused
}

// retire marks the series that the last scrape did not have as stale, and forgets them.
func (l *loop) retire(app storage.Appender, now int64) {
	for text, s := range l.series {
		if s.seen != l.scrapes {
			s.markStale(app, now)
			delete(l.series, text)
		}
	}
}

func (l *loop) commit(app storage.Appender) error {
	err := app.Commit()
	if err != nil {
		l.scraper.log.Error("storing a scrape failed", "target", l.Labels.String(), "err", err)
	}
	return err
}

func (s *series) append(app storage.Appender, t int64, v float64) error {
	ref, err := app.Append(s.ref, s.labels, t, v)
	if errors.Is(err, storage.ErrDuplicateSampleForTimestamp) {
		return nil
	}
	if err == nil {
		s.ref = ref
	}
	return err
}

func (s *series) markStale(app storage.Appender, now int64) {
	if s.ref != 0 {
		_ = s.append(app, now, math.Float64frombits(value.StaleNaN)) // without it the series lingers for five minutes
	}
}
