package kubelet

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/wait"
)

// publisher is the status manager for one pod. It writes the status from its own goroutine, so that
// container operations never wait for the API server. Only the newest status is written.
type publisher struct {
	kubelet *Kubelet
	changed chan struct{} // capacity 1; signals a status to write

	writing sync.Mutex // held during a write, taken before mu

	mu     sync.Mutex        // guards the fields below; held only briefly
	object *corev1.Pod       // the newest version seen from the API server
	want   *corev1.PodStatus // the newest computed status, or nil
}

const (
	apiTimeout    = 30 * time.Second
	firstAPIRetry = 200 * time.Millisecond
	maxAPIRetry   = 10 * time.Second
)

func (p *publisher) init(k *Kubelet, pod *corev1.Pod) {
	p.kubelet, p.object, p.changed = k, pod, make(chan struct{}, 1)
}

// stored records a version of the pod from the API server, unless a newer one is known. Write
// responses and watch events can arrive out of order.
func (p *publisher) stored(pod *corev1.Pod) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if revision(pod) >= revision(p.object) {
		p.object = pod
	}
}

// mirrored makes a static pod's status go to its mirror pod.
func (p *publisher) mirrored(mirror *corev1.Pod) {
	p.stored(mirror)
	signal(p.changed)
}

func revision(pod *corev1.Pod) uint64 {
	n, _ := strconv.ParseUint(pod.ResourceVersion, 10, 64)
	return n
}

// withStatus returns the pod with the status that the worker last computed, since the stored status
// may lag behind. A terminal phase in the stored status wins, even if another component set it.
func (p *publisher) withStatus(pod *corev1.Pod) *corev1.Pod {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.want == nil || ended(pod.Status.Phase) {
		return pod
	}
	pod = pod.DeepCopy()
	pod.Status = merge(&pod.Status, p.want)
	return pod
}

func ended(phase corev1.PodPhase) bool {
	return phase == corev1.PodSucceeded || phase == corev1.PodFailed
}

// publish queues a status to be written, replacing any that is still pending.
func (p *publisher) publish(status corev1.PodStatus) {
	p.mu.Lock()
	p.want = &status
	p.mu.Unlock()
	signal(p.changed)
}

func (p *publisher) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-p.changed:
		}
		backoff := wait.Backoff{First: firstAPIRetry, Max: maxAPIRetry}
		for {
			err := p.write(ctx)
			if err == nil || ctx.Err() != nil {
				break
			}
			p.kubelet.Logger.Warn("pod status update failed", "err", err)
			if !backoff.Wait(ctx) {
				return
			}
		}
	}
}

// write synchronously writes the newest status to the API server, retrying on conflict.
func (p *publisher) write(ctx context.Context) error {
	p.writing.Lock()
	defer p.writing.Unlock()
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	for {
		p.mu.Lock()
		pod, want := p.object.DeepCopy(), p.want
		p.mu.Unlock()
		if want == nil || pod.ResourceVersion == "" { // A static pod may have no mirror pod yet.
			return nil
		}
		status := merge(&pod.Status, want)
		if equality.Semantic.DeepEqual(status, pod.Status) {
			return nil
		}
		pod.Status = status
		api := p.kubelet.Client.CoreV1().Pods(pod.Namespace)
		written, err := api.UpdateStatus(ctx, pod, metav1.UpdateOptions{})
		if apierrors.IsConflict(err) {
			if written, err = api.Get(ctx, pod.Name, metav1.GetOptions{}); err == nil && written.UID == pod.UID {
				p.stored(written)
				continue
			}
		}
		if apierrors.IsNotFound(err) || err == nil && written.UID != pod.UID {
			return nil // The pod was deleted or replaced.
		}
		if err != nil {
			return fmt.Errorf("write status of pod %s/%s: %w", pod.Namespace, pod.Name, err)
		}
		p.stored(written)
		return nil
	}
}

// owned lists the pod conditions that the kubelet owns.
var owned = []corev1.PodConditionType{
	corev1.PodReadyToStartContainers, corev1.PodInitialized, corev1.ContainersReady, corev1.PodReady,
	corev1.AllContainersRestarting, corev1.PodResizePending, corev1.PodResizeInProgress, corev1.PodScheduled,
}

// merge returns the stored status with the kubelet-owned fields replaced by those of want.
func merge(stored, want *corev1.PodStatus) corev1.PodStatus {
	s := *want.DeepCopy()
	s.NominatedNodeName = stored.NominatedNodeName
	s.ResourceClaimStatuses = stored.ResourceClaimStatuses
	s.ExtendedResourceClaimStatus = stored.ExtendedResourceClaimStatus
	s.QOSClass = cmp.Or(stored.QOSClass, s.QOSClass)
	s.Resize = stored.Resize
	owned := owned
	if slices.ContainsFunc(s.Conditions, func(c corev1.PodCondition) bool { return c.Reason == corev1.PodReasonTerminationByKubelet }) {
		owned = append([]corev1.PodConditionType{corev1.DisruptionTarget}, owned...)
	}
	var others []corev1.PodCondition
	for _, c := range stored.Conditions {
		if !slices.Contains(owned, c.Type) {
			others = append(others, c)
		}
	}
	for _, c := range s.Conditions {
		if slices.Contains(owned, c.Type) {
			others = append(others, c)
		}
	}
	// Sort the conditions, so that equivalent statuses compare equal.
	slices.SortStableFunc(others, func(a, b corev1.PodCondition) int { return slices.Index(owned, a.Type) - slices.Index(owned, b.Type) })
	s.Conditions = others
	return s
}
