// Package quota decides whether a member has space for a write, by its quota and its disk.
package quota

import (
	"math"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/internal/diskspace"
	"github.com/xebec-io/xebec/store"
)

const (
	// maxCredit is how much may be written between two checks. A member may exceed its quota by
	// this much.
	maxCredit = 16 << 20
	// segmentBytes is what the log allocates at once. It exceeds the usual margin of a small disk.
	segmentBytes = 16 << 20
	// keyOverhead is what etcd charges per key.
	keyOverhead = 256
	// LeaseCost is what etcd charges per lease.
	LeaseCost = 64
)

// Space enforces one member's storage quota.
type Space struct {
	store      *store.Store
	fs         vfs.FS
	dir        string
	quota      int64 // 0: limited only by the disk
	maxRequest int64

	credit atomic.Int64 // bytes that may be written before the next check
}

// New returns the Space of a store whose files are below dir.
func New(s *store.Store, fs vfs.FS, dir string, quota, maxRequest int64) *Space {
	return &Space{store: s, fs: fs, dir: dir, quota: quota, maxRequest: maxRequest}
}

// Take charges a write of the given size, and reports whether there is space for it.
func (s *Space) Take(bytes int64) bool {
	if s.credit.Add(-bytes) >= 0 {
		return true
	}
	free, _ := s.Free()
	if free < bytes {
		return false
	}
	// There are other writers, so claim only part of the free space.
	s.credit.Store(max(min(free/2, maxCredit)-bytes, 0))
	return true
}

// Free returns the bytes that may still be written, and whether that is enough to clear the alarm.
// The margin is hysteresis: the next request must not raise the alarm again.
func (s *Space) Free() (free int64, ample bool) {
	free, ample = s.UnderQuota()
	// A file system that does not report its usage imposes no limit.
	if disk, err := s.fs.GetDiskUsage(s.dir); err == nil {
		margin := diskspace.Margin(diskspace.Usage{Bytes: int64(disk.TotalBytes)}).Bytes
		margin = max(margin, min(segmentBytes, int64(disk.TotalBytes)/5))
		left := int64(disk.AvailBytes) - margin - s.store.Unflushed()
		free, ample = min(free, left), ample && left >= margin/2
	}
	if s.fs == vfs.Default {
		if disk, err := diskspace.Of(s.dir); err == nil && disk.OutOfInodes() {
			free, ample = 0, false
		}
	}
	if free <= 0 {
		s.credit.Store(0) // Another program has taken the space.
	}
	return free, ample
}

// UnderQuota is Free without regard to the disk.
func (s *Space) UnderQuota() (free int64, ample bool) {
	if s.quota <= 0 {
		return math.MaxInt64, true
	}
	_, inUse := s.store.Size()
	free = s.quota - inUse
	return free, free >= min(s.quota/2, max(s.quota/10, 2*s.maxRequest))
}

// Limit returns the size up to which the data may grow: the quota, or else what the disk allows. It
// returns 0 if that is unknown.
func (s *Space) Limit() int64 {
	if s.quota > 0 {
		return s.quota
	}
	free, _ := s.Free()
	if free == math.MaxInt64 {
		return 0
	}
	total, _ := s.store.Size()
	return total + max(free, 0)
}

// Cost returns the most that a transaction can add to the store, as etcd counts it. It is 0 for a
// transaction without puts.
func Cost(r *kv.TxnRequest) int64 {
	return max(costOf(r.Then), costOf(r.Else))
}

func costOf(list []kv.Op) int64 {
	sum := int64(0)
	for i := range list {
		switch o := &list[i]; {
		case o.Put != nil:
			sum += keyOverhead + int64(len(o.Put.Key)+len(o.Put.Value))
		case o.Txn != nil:
			sum += Cost(o.Txn)
		}
	}
	return sum
}
