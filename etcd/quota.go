package etcd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd/auth"
	"github.com/xebec-io/xebec/internal/diskspace"
)

// A member is out of space when its data reaches the quota, or when its disk is so full that the
// log and the database would soon fail to write committed entries. It then raises the NOSPACE
// alarm, which blocks puts on all members while there is still enough space to process deletes.
// If another program takes that space too, the log and the database draw on a reserve.

// spaceInterval is how often a member checks its disk, even if no client writes through it.
const spaceInterval = time.Second

// maxGrowth is how much a put may add to a value on a full disk: see DeferSpaceAlarm.
const maxGrowth = 4 << 10

// fullDisk is what a member needs to work on a full disk.
type fullDisk struct {
	reserve       *diskspace.Reserve         // nil unless the member uses the operating system's files
	othersSuffice func(context.Context) bool // nil without DeferSpaceAlarm
	dispensable   atomic.Bool                // its last result
}

// DeferSpaceAlarm makes a full disk raise the NOSPACE alarm as late as possible. Call it before Run.
//
// While othersSuffice reports a quorum of other members with space, this member accepts all writes,
// and fails if its reserve runs out. Otherwise it accepts the puts that replace a value with one of
// about the same size, which Kubernetes needs for its Leases and to delete a pod, and raises the alarm
// when half of the reserve is spent.
func (m *Member) DeferSpaceAlarm(othersSuffice func(context.Context) bool) {
	m.fullDisk.othersSuffice = othersSuffice
}

// openReserve returns the file system for the log and the database. Snapshots do not draw on the
// reserve, because the member can go on without a new one.
func (m *Member) openReserve() vfs.FS {
	if m.cfg.FS != vfs.Default {
		return m.cfg.FS
	}
	m.fullDisk.reserve = diskspace.OpenReserve(m.dir.Path)
	m.fullDisk.reserve.Refill()
	return m.fullDisk.reserve.FS()
}

// defersAlarm reports whether DeferSpaceAlarm applies to a write of the given size.
func (m *Member) defersAlarm(bytes int64) bool {
	d := &m.fullDisk
	free, _ := m.space.UnderQuota()
	return d.othersSuffice != nil && free > bytes && (d.dispensable.Load() || d.reserve != nil && !d.reserve.Low())
}

// watchSpace raises the NOSPACE alarm even if the disk fills up without writes through this member,
// and clears it when there is space again.
func (m *Member) watchSpace(ctx context.Context) error {
	tick := time.NewTicker(spaceInterval)
	defer tick.Stop()
	full, disk := Alarm{AlarmNoSpace, m.id.Member}, &m.fullDisk
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		if disk.reserve != nil {
			disk.reserve.Refill()
		}
		free, ample := m.space.Free()
		disk.dispensable.Store(!ample && disk.othersSuffice != nil && disk.othersSuffice(ctx))
		if disk.dispensable.Load() {
			free, ample = m.space.UnderQuota()
		}
		alarms := m.alarms.Load()
		// Failures are retried on the next tick.
		if free <= 0 && !slices.Contains(alarms.all, full) && !m.defersAlarm(0) {
			_ = m.raise(ctx, full, []byte(alarmOwn))
		}
		for _, a := range alarms.all {
			if a.Kind == AlarmNoSpace && alarms.own[a] && (a == full && ample || m.outlived(a, ample)) {
				_, _ = m.DisarmAlarm(ctx, a)
			}
		}
	}
}

// outlived reports whether the member of an alarm cannot clear it, and need not: it was removed,
// or with DeferSpaceAlarm it is down and this leader has space.
func (m *Member) outlived(a Alarm, ample bool) bool {
	members, status := m.Members(), m.node.Status()
	return members.Find(a.Member) == nil ||
		ample && m.fullDisk.othersSuffice != nil && status.Leader == m.id.Member && m.silence(status, a.Member) > 2*m.cfg.electionTimeout()
}

// takeSpace is the part of reserveSpace that never waits.
func (m *Member) takeSpace(bytes int64) bool { return !m.alarms.Load().noSpace && m.space.Take(bytes) }

// reserveSpace checks the quota for a write of the given size. If this member is out of space, it
// raises the NOSPACE alarm and returns ErrNoSpace.
func (m *Member) reserveSpace(ctx context.Context, bytes int64, r *kv.TxnRequest) error {
	// A put that is rejected only when it is applied would still fill the log of the full member.
	// The Sync rules out that the alarm was just disarmed through another member.
	if m.alarms.Load().noSpace {
		if err := m.Sync(ctx); err != nil {
			return err
		}
		if m.alarms.Load().noSpace {
			return ErrNoSpace
		}
	}
	if m.space.Take(bytes) {
		return nil
	}
	if m.defersAlarm(bytes) {
		if !m.fullDisk.dispensable.Load() && m.grows(r) {
			return ErrNoSpace
		}
		return nil
	}
	select {
	case m.raising <- struct{}{}: // only one of the concurrent requests raises the alarm
		defer func() { <-m.raising }()
		full := Alarm{AlarmNoSpace, m.id.Member}
		if !slices.Contains(m.Alarms(), full) {
			if err := m.raise(auth.WithoutCredentials(ctx), full, []byte(alarmOwn)); err != nil {
				return errors.Join(ErrNoSpace, fmt.Errorf("raise an alarm: %w", err))
			}
		}
	default:
	}
	return ErrNoSpace
}

// grows reports whether a transaction may create a key, or add more than maxGrowth to a value.
func (m *Member) grows(r *kv.TxnRequest) bool {
	return slices.ContainsFunc(slices.Concat(r.Then, r.Else), func(o kv.Op) bool {
		if o.Put == nil {
			return o.Txn != nil && m.grows(o.Txn)
		}
		old, err := m.store.Range(&kv.RangeRequest{Span: kv.Span{Key: o.Put.Key}})
		return err != nil || len(old.KVs) == 0 || len(o.Put.Value) > len(old.KVs[0].Value)+maxGrowth
	})
}
