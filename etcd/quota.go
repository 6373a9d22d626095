package etcd

import (
	"context"
	"slices"
	"time"
)

// A member is out of space when its data reaches the quota, or when its disk is so full that the
// log and the database would soon fail to write committed entries. It then raises the NOSPACE
// alarm, which blocks puts on all members while there is still enough space to process deletes.

// spaceInterval is how often a member checks its disk, even if no client writes through it.
const spaceInterval = time.Second

// watchSpace raises the NOSPACE alarm even if the disk fills up without writes through this member,
// and clears it when there is space again.
func (m *Member) watchSpace(ctx context.Context) error {
	tick := time.NewTicker(spaceInterval)
	defer tick.Stop()
	full := Alarm{AlarmNoSpace, m.id.Member}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		free, ample := m.space.Free()
		alarms := m.alarms.Load()
		// Failures are retried on the next tick.
		switch stands := slices.Contains(alarms.all, full); {
		case free <= 0 && !stands:
			_ = m.raise(ctx, full, []byte(alarmOwn))
		case ample && stands && alarms.own[full]:
			_, _ = m.DisarmAlarm(ctx, full)
		}
	}
}
