package sidecar

import (
	"context"
	"errors"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/addons/volumes/internal/pool"
	"github.com/xebec-io/xebec/internal/kube/storageclass"
)

// keptInterval is how often a kept volume's class is read again, and its event repeated.
const keptInterval = 10 * time.Minute

// keepOrDelete deletes a released volume once the time that its class keeps it for has passed. Until
// then, its pool may evict it.
func (s *sidecar) keepOrDelete(ctx context.Context, pv *corev1.PersistentVolume) error {
	period, err := s.keepPeriod(ctx, pv)
	if err != nil {
		return err
	}
	since := storageclass.ReleaseTime(pv)
	until := since.Add(period)
	if period == 0 || time.Now().After(until) {
		return ignoreNotFound(s.deleteReleased(ctx, pv))
	}
	name, unless := pv.Name, ""
	s.volumes.AddAfter(name, min(time.Until(until), keptInterval))
	if id, _ := idOf(pv); !id.OnNFS() {
		evict := func(ctx context.Context) bool { return s.evict(ctx, name) }
		if err := s.Pool.Keep(ctx, name, pool.Kept{Name: id.Name, Since: since, Evict: evict}); errors.Is(err, pool.ErrNotFound) {
			return nil // There is no data to promise or to evict.
		} else if err != nil {
			return err
		}
		s.capacity.refresh()
		unless = ", unless the disk needs the room"
	}
	s.events.Eventf(pv, corev1.EventTypeNormal, "VolumeKept", "The data is kept until %s%s. To delete it now, run: kubectl delete pv %s",
		until.UTC().Format(time.RFC3339), unless, name)
	return nil
}

// keepPeriod returns how long a volume is kept after its release.
func (s *sidecar) keepPeriod(ctx context.Context, pv *corev1.PersistentVolume) (time.Duration, error) {
	if pv.Spec.StorageClassName == "" { // such as what a move or a standby copy has left
		return 0, nil
	}
	class, err := s.k.StorageV1().StorageClasses().Get(ctx, pv.Spec.StorageClassName, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		class = nil
	} else if err != nil {
		return 0, err
	}
	period, invalid := storageclass.KeepPeriod(class)
	if invalid != nil {
		s.events.Event(pv, corev1.EventTypeWarning, "InvalidKeepPeriod", invalid.Error())
	}
	return period, nil
}

// evict implements [pool.Kept.Evict]. It leaves the finalizer to syncVolume.
func (s *sidecar) evict(ctx context.Context, name string) bool {
	pv, err := s.k.CoreV1().PersistentVolumes().Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		s.volumes.Add(name) // That logs the error, or forgets a volume that is gone.
		return false
	}
	if step := nextReclaimStep(pv); step != deleteObject {
		return step == deleteData && s.deleteVolume(ctx, pv) == nil
	}
	if s.warn(pv, "VolumeFailedDelete", s.deleteReleased(ctx, pv)) != nil {
		return false
	}
	s.Logger.Info("kept volume evicted for lack of space", "volume", name)
	s.events.Event(pv, corev1.EventTypeNormal, "VolumeEvicted", "The data is deleted early, because the disk needs the room")
	return s.deleteVolume(ctx, pv) == nil
}
