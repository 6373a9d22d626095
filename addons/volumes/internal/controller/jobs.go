package controller

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/addons/volumes/internal/pool"
	"github.com/xebec-io/xebec/addons/volumes/internal/transfer"
	"github.com/xebec-io/xebec/internal/apis/volumeapi"
)

const (
	// jobTimeout bounds one attempt. The next one reuses what that has copied.
	jobTimeout = 24 * time.Hour
	// maxFailures ends a backup or a move, after some eight minutes of retries.
	maxFailures = 12
	// waitInterval is how often a job looks whether it still has to wait.
	waitInterval = 2 * time.Second
)

// errWaiting is no failure: the job has to wait for another one.
var errWaiting = errors.New("waiting")

func rejectf(format string, args ...any) error { return transfer.Reject(fmt.Errorf(format, args...)) }

// slot is something that a limited number of jobs may use at a time.
type slot struct {
	name  string
	limit int
}

// targetSlot bounds the memory and processor time that backups and restores take from a master. Each
// has its own, so that a restore never waits for backups.
func targetSlot(kind string) slot { return slot{"other " + kind, 2} }

// jobs has the leader's running work.
type jobs struct {
	cancels sync.Map // by the UID of an object

	mu    sync.Mutex // guards taken
	taken map[string]int
}

// start returns the context of an attempt, which ends when its object is deleted.
func (j *jobs) start(ctx context.Context, object types.UID) (_ context.Context, done func()) {
	ctx, cancel := context.WithTimeout(ctx, jobTimeout)
	j.cancels.Store(object, cancel)
	return ctx, func() { j.cancel(object) }
}

func (j *jobs) cancel(object types.UID) {
	if cancel, ok := j.cancels.LoadAndDelete(object); ok {
		cancel.(context.CancelFunc)()
	}
}

// with calls do if all slots are free. It does not block, so that a node that hangs keeps no worker
// from the jobs of other nodes.
func (j *jobs) with(do func() error, slots ...slot) error {
	add := func(n int) error {
		j.mu.Lock()
		defer j.mu.Unlock()
		if i := slices.IndexFunc(slots, func(s slot) bool { return j.taken[s.name]+n > s.limit }); i >= 0 {
			return fmt.Errorf("%w for %s", errWaiting, slots[i].name)
		}
		for _, s := range slots {
			if j.taken[s.name] += n; j.taken[s.name] == 0 {
				delete(j.taken, s.name)
			}
		}
		return nil
	}
	if err := add(1); err != nil {
		return err
	}
	defer add(-1)
	return do()
}

// recordFailure updates the progress of a job after an attempt, and returns when the next is due.
func recordFailure(p *volumeapi.Progress, err error) time.Duration {
	if p.Message = fmt.Sprintf("%.2000s", err); errors.Is(err, errWaiting) {
		return waitInterval
	}
	if p.Failures++; p.Failures >= maxFailures || errors.Is(err, transfer.ErrRejected) || errors.Is(err, pool.ErrNotFound) || errors.Is(err, pool.ErrNoSpace) {
		p.Phase = volumeapi.Failed
		return 0
	}
	return time.Duration(p.Failures*p.Failures) * time.Second
}

// setFinalizer adds or removes the controller's finalizer.
func setFinalizer[Spec, Status any](ctx context.Context, client volumeapi.Client[Spec, Status], o *volumeapi.Object[Spec, Status], want bool) error {
	switch i := slices.Index(o.Finalizers, volumeapi.Finalizer); {
	case want == (i >= 0):
		return nil
	case want:
		o.Finalizers = append(o.Finalizers, volumeapi.Finalizer)
	default:
		o.Finalizers = slices.Delete(o.Finalizers, i, i+1)
	}
	return client.Update(ctx, o)
}

func ignoreNotFound(err error) error {
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}

func ignoreExists(err error) error {
	if apierrors.IsAlreadyExists(err) {
		return nil
	}
	return err
}

// rejectMissing is for an object that the user has named.
func rejectMissing(err error) error {
	if apierrors.IsNotFound(err) {
		return transfer.Reject(err)
	}
	return err
}
