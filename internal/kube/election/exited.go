package election

import (
	"context"
	"time"

	"k8s.io/client-go/tools/leaderelection/resourcelock"
)

// Candidates knows about the other processes in an election.
type Candidates interface {
	// Exited reports whether the process with this identity is known not to run, or to have
	// cancelled its call of [Run]. It must return false for one that is merely slow or unreachable,
	// which may still be acting as the leader.
	Exited(ctx context.Context, identity string) bool
}

// exitAwareLock shows a Lease as free once its holder has missed a renewal and has exited, so that
// nobody waits for it to expire.
type exitAwareLock struct {
	resourcelock.Interface
	candidates Candidates
	patience   time.Duration

	renewed, seen time.Time // the holder's last renewal by its clock, and by ours
}

func (l *exitAwareLock) Get(ctx context.Context) (*resourcelock.LeaderElectionRecord, []byte, error) {
	record, raw, err := l.Interface.Get(ctx)
	if err != nil || l.candidates == nil || record.HolderIdentity == "" || record.HolderIdentity == l.Identity() {
		return record, raw, err
	}
	if !record.RenewTime.Time.Equal(l.renewed) {
		l.renewed, l.seen = record.RenewTime.Time, time.Now()
	} else if time.Since(l.seen) >= l.patience && l.candidates.Exited(ctx, record.HolderIdentity) {
		record.HolderIdentity = "" // The update that follows fails if the holder has renewed meanwhile.
	}
	return record, raw, nil
}
