package etcd

import (
	"context"
	"errors"
	"time"

	"github.com/xebec-io/xebec/api/kv"
)

// compactor chooses the revision for automatic compaction. It has no clock: the caller periodically
// passes it the time and the current revision.
type compactor struct {
	age     time.Duration // periodic mode: the retention time; 0 if unused
	behind  kv.Revision   // revision mode: the number of revisions to keep; 0 if unused
	samples []sample      // for periodic mode, oldest first
	last    kv.Revision   // the last revision that next returned
}

type sample struct {
	at       time.Time
	revision kv.Revision
}

// samplesPerAge is the number of samples per retention time, which sets the precision.
const samplesPerAge = 10

func (c *compactor) interval() time.Duration {
	if c.age > 0 {
		return max(c.age/samplesPerAge, time.Second)
	}
	return time.Minute
}

// next returns the revision to compact to, 0 if there is nothing to do.
func (c *compactor) next(now time.Time, revision kv.Revision) kv.Revision {
	var to kv.Revision
	if c.age > 0 {
		c.samples = append(c.samples, sample{now, revision})
		for len(c.samples) > 0 && now.Sub(c.samples[0].at) >= c.age {
			to = c.samples[0].revision
			c.samples = c.samples[1:]
		}
	} else if revision > c.behind {
		to = revision - c.behind
	}
	if to <= c.last {
		return 0
	}
	c.last = to
	return to
}

// autoCompact compacts periodically, if configured. Every member samples revisions, but only the
// leader compacts.
func (m *Member) autoCompact(ctx context.Context) error {
	c := compactor{age: m.cfg.CompactAfter, behind: m.cfg.CompactBehind}
	if c.age <= 0 && c.behind <= 0 {
		return nil
	}
	tick := time.NewTicker(c.interval())
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case now := <-tick.C:
			to := c.next(now, m.Revision())
			if to == 0 || m.node.Status().Leader != m.id.Member || m.alarms.Load().readOnly {
				continue
			}
			// The next compaction makes up for a failed one.
			if err := m.Compact(ctx, to); err != nil && !errors.Is(err, kv.ErrCompacted) {
				m.cfg.Logger.Warn("store: automatic compaction failed", "revision", to, "err", err)
				continue
			}
			m.cfg.Logger.Info("store: compacted automatically", "revision", to)
		}
	}
}
