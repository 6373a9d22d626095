package election

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	coordinationclient "k8s.io/client-go/kubernetes/typed/coordination/v1"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
)

// termAnnotation is "TERM/RENEWAL" on a Lease whose holder is fenced by that Raft term. Other
// programs keep annotations when they acquire a Lease, so it counts only while RENEWAL is the Lease's
// renewTime, in microseconds.
const termAnnotation = "xebec.io/raft-term"

var (
	errYields  = errors.New("the Raft leader goes first")
	errChanged = errors.New("the lease was changed")
)

// A long Lease lasts 60 s by default, is renewed after 40 s, and is read every 3 s in case somebody
// has deleted it. A Raft follower leaves a free Lease to the Raft leader for 6 s.
func (t Timing) long() time.Duration        { return 4 * t.Lease }
func (t Timing) longRenewal() time.Duration { return t.long() * 2 / 3 }
func (t Timing) longCheck() time.Duration   { return t.Lease / 5 }
func (t Timing) headStart() time.Duration   { return 2 * t.longCheck() }

// leaseLock is the Lease for one campaign. Unlike client-go's, it lets the Raft leader go first, and
// skips most renewals while no successor depends on their absence. Each costs every master a sync.
type leaseLock struct {
	cfg  Config
	term Term

	lease    *coordinationv1.Lease // as last read or written; empty if there is none
	acquired bool
	free     time.Time // when this version of the Lease was first found free
	// When the long Lease was written, and last found unchanged. written is zero if it is not held.
	written, checked time.Time
}

func (l *leaseLock) Identity() string   { return l.cfg.Identity }
func (l *leaseLock) Describe() string   { return l.cfg.Namespace + "/" + l.cfg.Name }
func (l *leaseLock) RecordEvent(string) {}

func (l *leaseLock) leases() coordinationclient.LeaseInterface {
	return l.cfg.Client.CoordinationV1().Leases(l.cfg.Namespace)
}

func (l *leaseLock) Get(ctx context.Context) (*resourcelock.LeaderElectionRecord, []byte, error) {
	if err := l.read(ctx); err != nil {
		return nil, nil, err
	}
	record := resourcelock.LeaseSpecToLeaderElectionRecord(&l.lease.Spec)
	if l.fencedOff(record) {
		record.HolderIdentity = ""
	}
	if timing := l.cfg.Timing; l.cfg.Alone != nil && record.LeaseDurationSeconds == int(timing.long().Seconds()) {
		record.LeaseDurationSeconds = int(timing.Lease.Seconds()) // Its holder is no longer alone.
	}
	raw, err := l.lease.Spec.Marshal()
	return record, raw, err
}

func (l *leaseLock) read(ctx context.Context) error {
	lease, err := l.leases().Get(ctx, l.cfg.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		lease = &coordinationv1.Lease{}
	} else if err != nil {
		return err
	}
	if lease.ResourceVersion != l.lease.ResourceVersion {
		l.free, l.written = time.Time{}, time.Time{}
	}
	l.lease = lease
	return err
}

// fencedOff reports whether the holder was the Raft leader of an earlier term, and so can write no
// more. The terms of a restored store start again, so a Raft leader does not compare them: if it is
// the one that is behind, the fence stops it.
func (l *leaseLock) fencedOff(record *resourcelock.LeaderElectionRecord) bool {
	number, fenced := strings.CutSuffix(l.lease.Annotations[termAnnotation], renewalOf(record))
	term, err := strconv.ParseUint(number, 10, 64)
	return fenced && err == nil && (term < l.term.Number || l.term.Leading && record.HolderIdentity != l.Identity())
}

func renewalOf(record *resourcelock.LeaderElectionRecord) string {
	return fmt.Sprint("/", record.RenewTime.UnixMicro())
}

// Create is Update, which knows whether the Lease exists.
func (l *leaseLock) Create(ctx context.Context, record resourcelock.LeaderElectionRecord) error {
	return l.Update(ctx, record)
}

func (l *leaseLock) Update(ctx context.Context, record resourcelock.LeaderElectionRecord) error {
	now, timing := time.Now(), l.cfg.Timing
	if l.cfg.Raft != nil && !l.term.Leading && !l.acquired {
		if l.free.IsZero() {
			l.free = now
		}
		if now.Sub(l.free) < timing.headStart() {
			return errYields
		}
	}
	long := record.HolderIdentity != "" && (l.term.Leading && l.cfg.Raft.Uniform() || l.cfg.Alone != nil && l.cfg.Alone())
	if long && now.Sub(l.written) < timing.longRenewal() {
		return l.check(ctx, now)
	}
	if l.written = (time.Time{}); long {
		record.LeaseDurationSeconds = int(timing.long().Seconds())
	}
	err := l.write(ctx, &record)
	if err == nil && long {
		l.written, l.checked = now, now
	}
	return err
}

// check stands in for a renewal.
func (l *leaseLock) check(ctx context.Context, now time.Time) error {
	if now.Sub(l.checked) < l.cfg.Timing.longCheck() {
		return nil
	}
	// This leaves l.lease as it is, so that the next renewal cannot overwrite another holder.
	lease, err := l.leases().Get(ctx, l.cfg.Name, metav1.GetOptions{})
	if err != nil {
		return err
	} else if lease.ResourceVersion != l.lease.ResourceVersion {
		return errChanged
	}
	l.checked = now
	return nil
}

func (l *leaseLock) write(ctx context.Context, record *resourcelock.LeaderElectionRecord) (err error) {
	lease := l.lease.DeepCopy()
	lease.Spec = resourcelock.LeaderElectionRecordToLeaseSpec(record)
	if delete(lease.Annotations, termAnnotation); l.term.Leading {
		metav1.SetMetaDataAnnotation(&lease.ObjectMeta, termAnnotation, fmt.Sprint(l.term.Number)+renewalOf(record))
	}
	if lease.Name == "" {
		lease.Name = l.cfg.Name
		lease, err = l.leases().Create(ctx, lease, metav1.CreateOptions{})
	} else {
		lease, err = l.leases().Update(ctx, lease, metav1.UpdateOptions{})
	}
	if err == nil {
		l.lease, l.acquired = lease, true
	}
	return err
}
