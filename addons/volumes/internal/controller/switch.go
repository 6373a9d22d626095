package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/util/retry"
	storagehelpers "k8s.io/component-helpers/storage/volume"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/addons/volumes/internal/pool"
	"github.com/xebec-io/xebec/addons/volumes/internal/sidecar"
	"github.com/xebec-io/xebec/addons/volumes/internal/transfer"
	"github.com/xebec-io/xebec/internal/apis/volumeapi"
	"github.com/xebec-io/xebec/internal/kube/seconds"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

const (
	// stopTimeout bounds the time for which a move keeps pods from their volume, and maxStops how often.
	stopTimeout = 30 * time.Minute
	maxStops    = 3
	// unmountTimeout is how long a kubelet gets to unmount a volume after the pods have ended.
	unmountTimeout = time.Minute
)

// switchOver is the steps 3 to 5.
func (j *moveJob) switchOver(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	// Hours may have passed, in which the claim was expanded or a lost node has returned.
	err := j.check(ctx)
	if err == nil {
		err = j.openLink(ctx)
	}
	if err != nil {
		return err
	}
	next := sidecar.NewVolume(j.claim, j.class, &csi.Volume{VolumeId: j.Status.To, CapacityBytes: j.link.Copy.Bytes}, nodeOf(j.Status.To))
	next.Spec.NodeAffinity = sidecar.NodeAffinity(nodeOf(j.Status.To))
	if j.Spec.Replaces() {
		if j.Status.Moment = j.link.Copy.Moment; j.Status.Time.IsZero() {
			return errors.New("the copy is incomplete")
		}
	}
	if j.pv == nil {
		if err = j.setPhase(ctx, volumeapi.Switching); err == nil {
			_, err = j.k.CoreV1().PersistentVolumes().Create(ctx, next, metav1.CreateOptions{})
		}
		return err
	}
	if j.Spec.Replaces() {
		err = j.stop(ctx)
	} else {
		err = j.stopAndCopy(ctx)
	}
	if err != nil {
		return err
	}
	spec := &j.pv.Spec
	if spec.StorageClassName != j.class.Name {
		spec.StorageClassName, spec.MountOptions = j.class.Name, next.Spec.MountOptions
	}
	spec.CSI, spec.Capacity = next.Spec.CSI, next.Spec.Capacity
	delete(j.pv.Annotations, volumeapi.RestoreIfLost)
	return j.resume(ctx, j.pv)
}

func (j *moveJob) stopAndCopy(ctx context.Context) error {
	cached, err := j.drivers.Open(ctx, transfer.Hold, transfer.Request{Volume: j.source("hold")}, nil)
	if err != nil {
		return err
	}
	defer cached.Close()
	if err := j.stop(ctx); err != nil {
		return err
	}
	_ = wait.Until(ctx, unmountTimeout, func(context.Context) error { // The pass itself may take longer.
		if err = j.link.Pass(ctx, transfer.Request{Mode: transfer.Stopped, Atomic: true}); errors.Is(err, pool.ErrInUse) {
			return err
		}
		return nil
	})
	return cmp.Or(err, ctx.Err())
}

// stop is step 3. A kubelet reads the PersistentVolume before each mount, so only the pods that exist
// after its update can have the volume.
func (j *moveJob) stop(ctx context.Context) (err error) {
	if j.pv.Annotations[volumeapi.StoppedFor] != j.Move.Name {
		if j.Status.Stops++; j.Status.Stops > maxStops {
			return rejectf("the pods were stopped %d times in vain: see the log of the master that holds the Lease xebec-volumes", maxStops)
		}
	}
	if err := cmp.Or(j.checkPods(ctx, volumeapi.Copying), j.setPhase(ctx, volumeapi.Switching)); err != nil {
		return err
	}
	metav1.SetMetaDataAnnotation(&j.pv.ObjectMeta, volumeapi.StoppedFor, j.Move.Name)
	j.pv.Spec.NodeAffinity = sidecar.NodeAffinity(j.node())
	term := &j.pv.Spec.NodeAffinity.Required.NodeSelectorTerms[0]
	term.MatchExpressions = append(term.MatchExpressions, corev1.NodeSelectorRequirement{Key: volumeid.TopologyKey, Operator: corev1.NodeSelectorOpDoesNotExist})
	if j.pv, err = j.k.CoreV1().PersistentVolumes().Update(ctx, j.pv, metav1.UpdateOptions{}); err != nil {
		return err
	}
	pods, err := j.podsOf(ctx, j.claim, j.node())
	for i := 0; i < len(pods) && err == nil; i++ {
		err = j.stopPod(ctx, &pods[i])
	}
	for i := 0; i < len(pods) && err == nil && j.reachable; i++ {
		err = j.awaitEnd(ctx, &pods[i])
	}
	return err
}

func (j *moveJob) stopPod(ctx context.Context, pod *corev1.Pod) (err error) {
	pods, options := j.k.CoreV1().Pods(pod.Namespace), metav1.NewPreconditionDeleteOptions(string(pod.UID))
	if !j.reachable {
		options.GracePeriodSeconds = new(int64(0)) // No kubelet may confirm it.
	}
	if j.Spec.Force || !j.reachable {
		err = pods.Delete(ctx, pod.Name, *options)
	} else {
		err = pods.EvictV1(ctx, &policyv1.Eviction{ObjectMeta: metav1.ObjectMeta{Namespace: pod.Namespace, Name: pod.Name}, DeleteOptions: options})
	}
	if apierrors.IsTooManyRequests(err) {
		return rejectf("evict pod %s: %v Use --force to ignore it.", pod.Name, err)
	} else if apierrors.IsConflict(err) { // The move of another claim was faster.
		return nil
	}
	return ignoreNotFound(err)
}

func (j *moveJob) awaitEnd(ctx context.Context, pod *corev1.Pod) error {
	grace := min(seconds.Duration(ptr.Deref(pod.Spec.TerminationGracePeriodSeconds, 0)), stopTimeout)
	return wait.Until(ctx, grace+unmountTimeout, func(ctx context.Context) error {
		now, err := j.k.CoreV1().Pods(pod.Namespace).Get(ctx, pod.Name, metav1.GetOptions{})
		if err == nil && now.UID == pod.UID && !hasEnded(now) {
			return fmt.Errorf("pod %s does not stop", pod.Name)
		}
		return ignoreNotFound(err)
	})
}

// resume lets pods use a volume on the node of its handle.
func (c *controller) resume(ctx context.Context, pv *corev1.PersistentVolume) error {
	delete(pv.Annotations, volumeapi.StoppedFor)
	pv.Spec.NodeAffinity = sidecar.NodeAffinity(volumeapi.NodeOf(pv))
	_, err := c.k.CoreV1().PersistentVolumes().Update(ctx, pv, metav1.UpdateOptions{})
	return err
}

// moved returns the claim as it is after a move. The selected node is the one that expands it.
func moved(claim *corev1.PersistentVolumeClaim, class, node string) *corev1.PersistentVolumeClaim {
	claim = claim.DeepCopy()
	if storagehelpers.GetPersistentVolumeClaimClass(claim) != class {
		claim.Spec.StorageClassName = &class
		delete(claim.Annotations, corev1.BetaStorageClassAnnotation)
	}
	metav1.SetMetaDataAnnotation(&claim.ObjectMeta, storagehelpers.AnnSelectedNode, node)
	return claim
}

// updateClaim also deletes the pods that a scheduler with a stale cache has sent to the old node.
func (c *controller) updateClaim(ctx context.Context, m *volumeapi.Move, pv *corev1.PersistentVolume) error {
	claims, from, to := c.k.CoreV1().PersistentVolumeClaims(m.Namespace), nodeOf(m.Status.From), nodeOf(m.Status.To)
	return retry.RetryOnConflict(retry.DefaultRetry, func() error {
		claim, err := claims.Get(ctx, m.Spec.Claim, metav1.GetOptions{})
		if err != nil || claim.UID != m.Status.ClaimUID {
			return ignoreNotFound(err)
		}
		if _, err := claims.Update(ctx, moved(claim, pv.Spec.StorageClassName, to), metav1.UpdateOptions{}); err != nil || from == "" || from == to {
			return err
		}
		pods, err := c.podsOf(ctx, claim, from)
		for _, pod := range pods {
			options := metav1.NewPreconditionDeleteOptions(string(pod.UID))
			options.GracePeriodSeconds = new(int64(0)) // It has never started.
			err = cmp.Or(err, ignoreNotFound(c.k.CoreV1().Pods(pod.Namespace).Delete(ctx, pod.Name, *options)))
		}
		return err
	})
}
