package volumes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/resourceversion"
	"k8s.io/client-go/tools/record"
	helpers "k8s.io/component-helpers/storage/volume"

	"github.com/xebec-io/xebec/scheduler/framework"
)

const (
	// requestTimeout limits the writes for one claim.
	requestTimeout = 30 * time.Second
	// recheck is how often a waiting pod checks its node. Claims and volumes notify it.
	recheck = 10 * time.Second
)

// reservation holds the choices for one pod's unbound claims until these are bound.
//
// What PreBind has written stays if the pod's binding fails. It leads the next attempt to the same
// node, as in Kubernetes.
type reservation struct {
	inv      *Inventory
	pod      *framework.Pod
	node     string
	choices  []choice // immutable; each volume has its claimRef set
	timeout  time.Duration
	recorder record.EventRecorder
	changed  chan struct{} // has a value after a change of one of the claims or volumes
}

// hold makes the choices of r visible to the next pods.
func (inv *Inventory) hold(r *reservation) *reservation {
	r.inv, r.changed = inv, make(chan struct{}, 1)
	for i, c := range r.choices {
		if c.volume != nil {
			// Fails only for a type that is not in client-go's scheme.
			r.choices[i].volume, _, _ = helpers.GetBindVolumeToClaim(c.volume, c.claim)
		}
	}
	inv.mu.Lock()
	defer inv.mu.Unlock()
	for _, uid := range r.objects() {
		inv.held[uid] = append(inv.held[uid], r)
	}
	return r
}

func (r *reservation) objects() (uids []types.UID) {
	for _, c := range r.choices {
		uids = append(uids, c.claim.UID)
		if c.volume != nil {
			uids = append(uids, c.volume.UID)
		}
	}
	return uids
}

// PreBind writes the choices and waits until all claims are bound. Claims with a data source come
// first. Their volumes may be possible only on the node of that source, and a new volume on this node
// would then leave the pod without any node.
func (r *reservation) PreBind(ctx context.Context) error {
	written := make([]string, len(r.choices))
	for _, first := range []bool{true, false} {
		for i, c := range r.choices {
			if r.comesFirst(c.claim) != first {
				continue
			}
			var err error
			if written[i], err = r.write(ctx, c); err != nil {
				return fmt.Errorf("binding volumes: claim %q: %w", c.claim.Name, err)
			}
		}
		if err := r.await(ctx, written); err != nil {
			return fmt.Errorf("binding volumes: %w", err)
		}
	}
	return nil
}

// comesFirst reports whether a claim has a data source, or is that of another of the pod's claims.
func (r *reservation) comesFirst(claim *corev1.PersistentVolumeClaim) bool {
	return slices.ContainsFunc(r.choices, func(c choice) bool {
		source := c.claim.Spec.DataSourceRef
		return source != nil && (c.claim == claim || source.Name == claim.Name)
	})
}

// Release makes the caches the only source again. If they do not show a write yet, a choice that
// contradicts it fails with a conflict.
func (r *reservation) Release() {
	r.inv.mu.Lock()
	for _, uid := range r.objects() {
		if r.inv.held[uid] = slices.DeleteFunc(r.inv.held[uid], func(other *reservation) bool { return other == r }); len(r.inv.held[uid]) == 0 {
			delete(r.inv.held, uid)
		}
	}
	r.inv.mu.Unlock()
	for _, c := range r.choices {
		if claim, err := r.inv.claims.PersistentVolumeClaims(c.claim.Namespace).Get(c.claim.Name); err != nil || claim.Spec.VolumeName == "" || c.volume != nil && claim.Spec.VolumeName != c.volume.Name {
			r.inv.Wake(framework.Volumes) // other pods may have been rejected for a choice that had no effect
		}
	}
}

// write stores a choice in its volume or its claim, and returns the resourceVersion of that. A
// conflict is no failure if the choice is there: another pod of the claim may have written it, or
// the client may have repeated a request that took effect.
func (r *reservation) write(ctx context.Context, c choice) (resourceVersion string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if c.volume != nil {
		api := r.inv.Client.CoreV1().PersistentVolumes()
		volume, err := api.Update(ctx, c.volume.DeepCopy(), metav1.UpdateOptions{})
		if apierrors.IsConflict(err) {
			if live, readErr := api.Get(ctx, c.volume.Name, metav1.GetOptions{}); readErr == nil && helpers.IsVolumeBoundToClaim(live, c.claim) {
				volume, err = live, nil
			}
		}
		if err != nil {
			return "", fmt.Errorf("reserve volume %s: %w", c.volume.Name, err)
		}
		return volume.ResourceVersion, nil
	}
	api := r.inv.Client.CoreV1().PersistentVolumeClaims(c.claim.Namespace)
	claim := c.claim.DeepCopy()
	metav1.SetMetaDataAnnotation(&claim.ObjectMeta, helpers.AnnSelectedNode, r.node)
	claim, err := api.Update(ctx, claim, metav1.UpdateOptions{})
	if apierrors.IsConflict(err) {
		if live, readErr := api.Get(ctx, c.claim.Name, metav1.GetOptions{}); readErr == nil && live.Annotations[helpers.AnnSelectedNode] == r.node {
			claim, err = live, nil
		}
	}
	if err != nil {
		return "", fmt.Errorf("select the node: %w", err)
	}
	return claim.ResourceVersion, nil
}

func (r *reservation) await(ctx context.Context, written []string) error {
	timeout, tick := time.NewTimer(r.timeout), time.NewTicker(recheck)
	defer timeout.Stop()
	defer tick.Stop()
	for told := false; ; {
		waiting, err := r.firstUnbound(written)
		if waiting == "" {
			return err
		}
		select {
		case <-r.changed:
		case <-tick.C:
			if !told {
				r.recorder.Eventf(r.pod.Pod, corev1.EventTypeNormal, "WaitingForVolume", "waiting for persistentvolumeclaim %q to be bound on node %s: see its events", waiting, r.node)
			}
			told = true
		case <-timeout.C:
			return fmt.Errorf("persistentvolumeclaim %q was not bound within %v: see its events", waiting, r.timeout)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// firstUnbound returns the name of a claim that is not bound yet, or "". An error means that the pod
// cannot run on the node with these choices.
func (r *reservation) firstUnbound(written []string) (name string, _ error) {
	node, err := r.inv.nodes.Get(r.node)
	if err != nil {
		return "", err
	}
	for i, c := range r.choices {
		if written[i] == "" {
			continue // Its turn has not come.
		}
		bound, err := r.check(c, written[i], node)
		if err != nil {
			return "", err
		}
		if !bound && name == "" {
			name = c.claim.Name
		}
	}
	return name, nil
}

// check reports whether the claim of a choice is bound. written is the result of its write.
func (r *reservation) check(c choice, written string, node *corev1.Node) (bound bool, _ error) {
	claim, err := r.inv.claims.PersistentVolumeClaims(c.claim.Namespace).Get(c.claim.Name)
	switch {
	case err != nil || claim.UID != c.claim.UID || claim.DeletionTimestamp != nil:
		return false, fmt.Errorf("persistentvolumeclaim %q was deleted", c.claim.Name)
	case isBound(claim): // not necessarily to the chosen volume
		volume, err := r.inv.volumes.Get(claim.Spec.VolumeName)
		if err != nil {
			return false, nil // the cache is behind
		}
		if helpers.CheckNodeAffinity(volume, node.Labels) != nil {
			return false, fmt.Errorf("the node affinity of volume %q does not match node %q", volume.Name, node.Name)
		}
		return true, nil
	case c.volume == nil:
		// A provisioner removes the annotation to ask for another node.
		if shows(claim, written) && claim.Annotations[helpers.AnnSelectedNode] != r.node {
			return false, fmt.Errorf("provisioning failed for PVC %q", claim.Name)
		}
		return false, nil
	}
	volume, err := r.inv.volumes.Get(c.volume.Name)
	if err == nil && shows(volume, written) && (volume.DeletionTimestamp != nil || !helpers.IsVolumeBoundToClaim(volume, claim)) {
		err = errors.New("volume " + volume.Name + " is no longer reserved for claim " + claim.Name)
	}
	return false, err
}

// shows reports whether a cached object is at least as new as a write to it.
func shows(cached metav1.Object, written string) bool {
	order, err := resourceversion.CompareResourceVersion(cached.GetResourceVersion(), written)
	return err != nil || order >= 0
}
