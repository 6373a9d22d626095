package election

import (
	"context"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
	"k8s.io/client-go/util/retry"
)

// releaseTimeout limits the delay that releasing the Lease adds to a shutdown.
const releaseTimeout = 5 * time.Second

// expiringLock calls expired when validity has passed since the last successful write of the Lease
// was sent. The elector's own deadline counts from when the response arrived, so after a slow
// response it would let the leader work on while others consider the Lease expired.
//
// Its methods must not be called concurrently.
type expiringLock struct {
	resourcelock.Interface
	validity time.Duration
	expired  func()
	timer    *time.Timer // nil until the Lease was acquired
}

func (l *expiringLock) Create(ctx context.Context, record resourcelock.LeaderElectionRecord) error {
	return l.write(ctx, record, l.Interface.Create)
}

func (l *expiringLock) Update(ctx context.Context, record resourcelock.LeaderElectionRecord) error {
	return l.write(ctx, record, l.Interface.Update)
}

func (l *expiringLock) write(
	ctx context.Context, record resourcelock.LeaderElectionRecord, send func(context.Context, resourcelock.LeaderElectionRecord) error,
) error {
	deadline := time.Now().Add(l.validity)
	if err := send(ctx, record); err != nil {
		return err
	}
	if l.timer != nil {
		l.timer.Stop()
	}
	l.timer = time.AfterFunc(time.Until(deadline), l.expired)
	if !time.Now().Before(deadline) {
		l.expired() // before the elector can report a win
	}
	return nil
}

// release clears the holder of the Lease if that is still this process, so that a successor need
// not wait for the Lease to expire. The lock cannot be used afterwards.
func (l *expiringLock) release(ctx context.Context) error {
	if l.timer == nil {
		return nil
	}
	l.timer.Stop()
	ctx, cancel := context.WithTimeout(ctx, releaseTimeout)
	defer cancel()
	// A renewal that was cancelled may still be applied, and then causes a conflict.
	return retry.RetryOnConflict(retry.DefaultRetry, func() error {
		record, _, err := l.Get(ctx)
		if err != nil || record.HolderIdentity != l.Identity() {
			return err
		}
		record.HolderIdentity, record.LeaseDurationSeconds, record.RenewTime = "", 1, metav1.Now()
		return l.Interface.Update(ctx, *record)
	})
}
