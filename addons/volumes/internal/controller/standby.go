package controller

import (
	"context"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/addons/volumes/internal/pool"
	"github.com/xebec-io/xebec/addons/volumes/internal/transfer"
	"github.com/xebec-io/xebec/internal/apis/volumeapi"
)

const (
	// pauseFactor stretches the interval, so that writers wait for at most a tenth of the time.
	pauseFactor  = 10
	retryRefresh = 15 * time.Second
)

func (c *controller) syncStandby(ctx context.Context, k key) error {
	s, err := c.Standbys.Get(ctx, k.Namespace, k.Name)
	if err != nil {
		return ignoreNotFound(err)
	}
	// A promotion looks for the deletion after it exists, and this looks for the promotion after the
	// deletion. So one of them always sees the other.
	if m, err := c.activeMove(ctx, k.Namespace, k.Name, ""); err != nil || m != nil && (m.Spec.Replaces() || m.Status.Phase == volumeapi.Switching) {
		c.standbys.AddAfter(k, waitInterval)
		return err
	}
	if s.DeletionTimestamp != nil {
		if s.Status.Node != "" {
			if err := c.discard(ctx, s, s.Name, copyOf(handleFor(s.UID, s.Status.Node))); err != nil {
				return err
			}
		}
		return setFinalizer(ctx, c.Standbys, s, false)
	}
	if err := setFinalizer(ctx, c.Standbys, s, true); err != nil {
		return err
	}
	job, done := c.jobs.start(ctx, s.UID)
	defer done()
	next, err := c.keepCopy(job, s)
	if errors.Is(err, errWaiting) {
		next = waitInterval
	} else if err != nil {
		next, s.Status.Message = max(next, retryRefresh), fmt.Sprintf("%.2000s", err)
	}
	c.standbys.AddAfter(k, next)
	return ignoreNotFound(c.Standbys.SetStatus(ctx, s))
}

// keepCopy refreshes a standby copy if that is due, and returns when it is due again.
func (c *controller) keepCopy(ctx context.Context, s *volumeapi.Standby) (time.Duration, error) {
	v, err := c.load(ctx, s.Namespace, s.Name)
	if err != nil {
		return 0, err
	}
	p, err := v.policy()
	if err := errors.Join(err, v.checkBound()); err != nil {
		return 0, err
	} else if v.class == nil {
		return 0, errors.New("the claim's StorageClass does not exist: create it")
	}
	if c.isObsolete(ctx, s, v, p) {
		return waitInterval, c.Standbys.Delete(ctx, s)
	}
	due := func() time.Duration { return refreshInterval(s, p) - time.Since(s.Status.Time.Time).Abs() }
	if due() > 0 {
		return due(), nil
	}
	if s.Status.Node == "" {
		node, err := c.place(ctx, v, p.StandbyNode, false)
		if err != nil {
			return 0, err
		}
		s.Status = volumeapi.StandbyStatus{ClaimUID: v.claim.UID, Node: node, Class: v.class.Name}
		if err := c.Standbys.SetStatus(ctx, s); err != nil {
			return 0, err
		}
	}
	start := time.Now()
	if err := c.jobs.with(func() error { return c.refresh(ctx, s, v, p) }, slot{"refreshes from " + v.node(), 4}, slot{"refreshes to " + s.Status.Node, 4}); err != nil {
		return pauseFactor * min(time.Since(start), p.MaxPause), err
	}
	s.Status.Message = ""
	return due(), nil
}

func refreshInterval(s *volumeapi.Standby, p volumeapi.Policy) time.Duration {
	return max(p.StandbyEvery, pauseFactor*min(s.Status.Paused.Duration, p.MaxPause))
}

// isObsolete reports whether a copy is no longer wanted, or has to be made anew.
func (c *controller) isObsolete(ctx context.Context, s *volumeapi.Standby, v volume, p volumeapi.Policy) bool {
	if s.Status.Node == "" {
		return p.StandbyEvery == 0
	}
	_, err := c.k.CoreV1().Nodes().Get(ctx, s.Status.Node, metav1.GetOptions{})
	misplaced := p.StandbyEvery == 0 || apierrors.IsNotFound(err) || s.Status.Node == v.node() || s.Status.Class != v.class.Name || p.StandbyNode != "" && p.StandbyNode != s.Status.Node
	// Without the volume, this copy may be all that is left.
	return s.Status.ClaimUID != v.claim.UID || misplaced && c.drivers.Probe(ctx, volumeapi.HandleOf(v.pv), probeTimeout) == nil
}

// refresh takes a usable copy from one snapshot to the next by a single atomic patch.
func (c *controller) refresh(ctx context.Context, s *volumeapi.Standby, v volume, p volumeapi.Policy) error {
	if err := c.drivers.Probe(ctx, volumeapi.HandleOf(v.pv), probeTimeout); err != nil {
		return err
	}
	link, err := c.prepare(ctx, v, handleFor(s.UID, s.Status.Node), "standby")
	if err != nil {
		return err
	}
	pass := func(r transfer.Request) error {
		if link.Copy.Generation != "" {
			if err := link.Pass(ctx, r); !errors.Is(err, transfer.ErrOtherBase) {
				return err
			}
		}
		if err := link.Compare(ctx); err != nil {
			return err
		}
		return link.Pass(ctx, r)
	}
	if link.Copy.Time.IsZero() {
		s.Status.Moment = volumeapi.Moment{}
		if err := pass(transfer.Request{Mode: transfer.Live}); err != nil {
			return err
		}
	}
	if err = pass(transfer.Request{Mode: transfer.Snapshot, MaxPause: p.MaxPause, Atomic: true}); err == nil {
		s.Status.Moment = link.Copy.Moment
	}
	return err
}

// checkNoStandby guards the restore of a lost volume. The next refresh would overwrite its standby copy,
// which is probably the newest data that is left.
func (c *controller) checkNoStandby(ctx context.Context, claim *corev1.PersistentVolumeClaim) error {
	s, err := c.Standbys.Get(ctx, claim.Namespace, claim.Name)
	if err == nil && !s.Status.Time.IsZero() {
		_, err = c.k.CoreV1().Nodes().Get(ctx, s.Status.Node, metav1.GetOptions{})
		if err == nil && !errors.Is(c.drivers.Probe(ctx, copyOf(handleFor(s.UID, s.Status.Node)), probeTimeout), pool.ErrNotFound) {
			return rejectf("the volume is lost, but node %s may have its standby copy, which a restore would overwrite: "+
				"run `xebec volume promote -n %s %s`, or remove that node if it is lost too", s.Status.Node, s.Namespace, s.Name)
		}
	}
	return ignoreNotFound(err)
}
