package etcd

import (
	"context"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/store"
)

// A member is out of space when its data reaches the quota, or when its disk is so full that the
// log and the database would soon fail to write committed entries. It then raises the NOSPACE
// alarm, which blocks puts on all members while there is still enough space to process deletes.

const (
	// maxReserve is the disk space that is kept free. On a small disk the reserve is 2% instead.
	maxReserve = 512 << 20
	// spaceInterval is how often a member checks its disk, even if no client writes through it.
	spaceInterval = time.Second
	// maxCredit is how much may be written between two checks. A member may exceed its quota by
	// this much.
	maxCredit = 16 << 20
	// The overhead that etcd charges per key and per lease.
	keyOverhead   = 256
	leaseOverhead = 64
)

// space enforces one member's storage quota.
type space struct {
	store      *store.Store
	fs         vfs.FS
	dir        string
	quota      int64 // 0: limited only by the disk
	maxRequest int64

	credit atomic.Int64 // bytes that may be written before the next check
}

// take charges a write of the given size, and reports whether there is space for it.
func (s *space) take(bytes int64) bool {
	if s.credit.Add(-bytes) >= 0 {
		return true
	}
	free, _ := s.free()
	if free < bytes {
		return false
	}
	// There are other writers, so claim only part of the free space.
	s.credit.Store(max(min(free/2, maxCredit)-bytes, 0))
	return true
}

// free returns the bytes that may still be written, and whether that is enough to clear the alarm.
// The margin is hysteresis: the next request must not raise the alarm again.
func (s *space) free() (free int64, ample bool) {
	free, ample = math.MaxInt64, true
	if s.quota > 0 {
		_, inUse := s.store.Size()
		free = s.quota - inUse
		ample = free >= min(s.quota/2, max(s.quota/10, 2*s.maxRequest))
	}
	// A file system that does not report its usage imposes no limit.
	if disk, err := s.fs.GetDiskUsage(s.dir); err == nil {
		reserve := int64(min(maxReserve, disk.TotalBytes/50))
		left := int64(disk.AvailBytes) - reserve
		free, ample = min(free, left), ample && left >= reserve/2
	}
	return free, ample
}

// limit returns the size up to which the data may grow: the quota, or else what the disk allows. It
// returns 0 if that is unknown.
func (s *space) limit() int64 {
	if s.quota > 0 {
		return s.quota
	}
	free, _ := s.free()
	if free == math.MaxInt64 {
		return 0
	}
	total, _ := s.store.Size()
	return total + max(free, 0)
}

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
		free, ample := m.space.free()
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

// cost returns the most that a transaction can add to the store, as etcd counts it. It is 0 for a
// transaction without puts.
func cost(r *kv.TxnRequest) int64 {
	return max(costOf(r.Then), costOf(r.Else))
}

func costOf(list []kv.Op) int64 {
	sum := int64(0)
	for i := range list {
		switch o := &list[i]; {
		case o.Put != nil:
			sum += keyOverhead + int64(len(o.Put.Key)+len(o.Put.Value))
		case o.Txn != nil:
			sum += cost(o.Txn)
		}
	}
	return sum
}
