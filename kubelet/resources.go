package kubelet

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	goruntime "runtime"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/internal/linux/cgroup"
	"github.com/xebec-io/xebec/kubelet/internal/admission"
	"github.com/xebec-io/xebec/kubelet/internal/cgroups"
	"github.com/xebec-io/xebec/kubelet/internal/dra"
	"github.com/xebec-io/xebec/kubelet/internal/eviction"
	"github.com/xebec-io/xebec/kubelet/internal/nodestatus"
	"github.com/xebec-io/xebec/kubelet/internal/qos"
	"github.com/xebec-io/xebec/kubelet/internal/stats"
	"github.com/xebec-io/xebec/kubelet/plan"
)

// resourcePIDs is the key for process IDs in Config.Reserved.
const resourcePIDs corev1.ResourceName = "pid"

// resizeRetry is the wait before a resize that failed is applied again.
const resizeRetry = 5 * time.Second

// initResources sets the eviction thresholds and the limits for all pods together.
func (k *Kubelet) initResources(tree *cgroup.Tree) error {
	if err := k.Policy.Validate(); err != nil {
		return err
	}
	k.thresholds, _ = eviction.ParseThresholds(k.Policy.EvictionHard) // Validate has parsed them.
	if _, cpus, _ := k.Policy.cpus(); !cpus.IsEmpty() {
		reserved := corev1.ResourceList{} // The caller's is not modified.
		maps.Copy(reserved, k.Reserved)
		reserved[corev1.ResourceCPU], k.Reserved = *resource.NewQuantity(int64(cpus.Size()), resource.DecimalSI), reserved
	}
	k.ledger.StaticCPUs = k.Policy.staticCPUs()
	host, err := stats.ReadHost()
	if err != nil {
		return err
	}
	// Unless told otherwise, keep a tenth of the process table for the system, which cannot even
	// evict a fork bomb without new threads.
	reserved := corev1.ResourceList{resourcePIDs: *resource.NewQuantity(host.PIDs/10, resource.DecimalSI)}
	maps.Copy(reserved, k.Reserved)
	left := nodestatus.Allocatable(corev1.ResourceList{
		corev1.ResourceCPU:    *resource.NewQuantity(int64(goruntime.NumCPU()), resource.DecimalSI),
		corev1.ResourceMemory: *resource.NewQuantity(host.Memory, resource.BinarySI),
		resourcePIDs:          *resource.NewQuantity(host.PIDs, resource.DecimalSI),
	}, reserved)
	limits := cgroup.Limits{CPUShares: cgroups.Shares(left.Cpu()), Memory: left.Memory().Value(), PIDs: left.Name(resourcePIDs, resource.DecimalSI).Value()}
	if limits.Memory == 0 || limits.PIDs == 0 {
		return fmt.Errorf("--system-reserved leaves nothing for pods: the node has %d bytes of memory and %d process IDs", host.Memory, host.PIDs)
	}
	if tree.Has("hugetlb") { // Without it, nothing would keep a pod to its request.
		limits.HugePages = stats.HugePages()
	}
	k.cgroups = cgroups.New(cgroups.Config{
		Tree: tree, Parent: k.CgroupParent, Slice: k.CgroupSlice, Node: limits, Memory: host.Memory, PodPIDs: k.Policy.PodMaxPIDs, Logger: k.Logger,
		StaticCPUs: k.Policy.staticCPUs(), LimitedSwap: k.Policy.LimitedSwap, Swap: host.Swap,
	})
	return nil
}

// createCgroup prepares the pod's cgroup for a new sandbox. It creates the pod's directory first,
// by which the cgroup of an orphaned pod is found.
func (k *Kubelet) createCgroup(ctx context.Context, pod *corev1.Pod) error {
	if err := os.MkdirAll(k.podDir(pod.UID), 0o750); err != nil {
		return err
	}
	return k.cgroups.Create(ctx, pod)
}

// restore records a pod that an earlier kubelet has admitted, so that it is not rejected now.
func (w *worker) restore(pod *corev1.Pod) {
	w.size.Allocate(w.kubelet.ledger.Restore(pod, w.wake), nil, nil)
}

// allocate admits the pod if it is new, and returns it with the resources that are allocated to it.
// If the node rejects the pod, allocate fails it and returns nil.
func (w *worker) allocate(ctx context.Context, pod *corev1.Pod, o *plan.Observed) (*corev1.Pod, error) {
	k := w.kubelet
	if !k.ledger.Has(w.uid) {
		if o.Sandbox != nil {
			w.restore(pod) // The earlier kubelet ended before it could report a status.
		} else if admitted, err := w.admit(ctx, pod); !admitted {
			return nil, err
		}
	}
	pod, pending := k.ledger.Allocate(pod, k.node.allocatable())
	if o.Sandbox != nil { // Its containers may have started under another policy.
		if err := k.cpus.Assign(pod); err != nil {
			w.event(pod, nil, corev1.EventTypeWarning, "FailedCPUAssignment", err.Error())
		}
	}
	changed, blocked := w.size.Allocate(pod, pending, o.Containers)
	if changed {
		w.event(pod, nil, corev1.EventTypeNormal, "ResizeStarted", "Pod resize started")
	}
	if blocked {
		w.event(pod, nil, corev1.EventTypeWarning, "Resize"+pending.Reason, "Pod resize is pending: "+pending.Message)
	}
	return pod, nil
}

func (w *worker) admit(ctx context.Context, pod *corev1.Pod) (admitted bool, err error) {
	k := w.kubelet
	if !qos.Static(pod) { // Static pods start without the API server.
		select {
		case <-k.pods.listed:
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
	victims, rejection := k.ledger.Admit(pod, k.admissionView(pod, k.node.Object()), w.wake)
	if rejection != nil && !qos.Static(pod) {
		// A rejection is final, and the scheduler may have seen a newer Node than the cache has.
		ctx, cancel := context.WithTimeout(ctx, apiTimeout)
		defer cancel()
		object, err := k.Client.CoreV1().Nodes().Get(ctx, k.NodeName, metav1.GetOptions{})
		if err != nil {
			return false, fmt.Errorf("read the node to admit the pod: %w", err)
		}
		victims, rejection = k.ledger.Admit(pod, k.admissionView(pod, object), w.wake)
	}
	if rejection != nil {
		k.metrics.rejections.WithLabelValues(metricReason(rejection.Reason)).Inc()
		w.event(pod, nil, corev1.EventTypeWarning, rejection.Reason, rejection.Message)
		w.fail(plan.Verdict{Reason: rejection.Reason, Message: "Pod was rejected: " + rejection.Message}, ownGracePeriod)
		return false, nil
	}
	var stopping []<-chan struct{}
	var longest time.Duration
	for _, victim := range victims {
		v := plan.Verdict{Reason: "Preempting", Message: "Preempted in order to admit critical pod", Disruption: true}
		k.events.Event(victim, corev1.EventTypeWarning, v.Reason, v.Message)
		stopping, longest = append(stopping, k.pods.fail(victim.UID, v, ownGracePeriod)), max(longest, gracePeriod(victim))
	}
	awaitStopped(ctx, longest, stopping...)
	return ctx.Err() == nil, ctx.Err()
}

// metricReason bounds the values of a label, because users choose the names of extended resources.
func metricReason(reason string) string {
	if strings.Contains(reason, "/") {
		return "OutOfExtendedResources"
	}
	return reason
}

// awaitStopped waits for pods to stop, but not much longer than their grace period.
func awaitStopped(ctx context.Context, grace time.Duration, pods ...<-chan struct{}) {
	ctx, cancel := context.WithTimeout(ctx, grace+30*time.Second)
	defer cancel()
	for _, stopped := range pods {
		select {
		case <-stopped:
		case <-ctx.Done():
		}
	}
}

// admissionView returns what admission needs. Extended resources come from the Node object, because
// others write them there.
func (k *Kubelet) admissionView(pod *corev1.Pod, object *corev1.Node) admission.Node {
	allocatable := corev1.ResourceList{}
	maps.Copy(allocatable, k.node.allocatable())
	for name, quantity := range object.Status.Allocatable {
		if strings.Contains(string(name), "/") {
			allocatable[name] = quantity
		}
	}
	for _, name := range dra.ExtendedResources(pod) {
		delete(allocatable, name)
	}
	return admission.Node{Object: object, Allocatable: allocatable, Pressure: k.pressure.Conditions(), UnsafeSysctls: k.Policy.AllowedUnsafeSysctls}
}

// resize applies the pod's allocation to its cgroup and its running containers. Those that must
// restart for it are added to the plan. The pod's limits are raised first and lowered last, so that
// they are never below a container's.
func (w *worker) resize(ctx context.Context, pod *corev1.Pod, o *plan.Observed, p *plan.Plan) {
	if o.Sandbox == nil || !o.Sandbox.Ready {
		w.size.Finish(nil) // The next sandbox starts with the allocation.
		return
	}
	k := w.kubelet
	changes, stopsOthers, restarts := w.size.Changes(o.Containers), len(p.Kill) > 0, false
	var err error
	if len(changes) > 0 {
		if err = k.cgroups.Widen(ctx, pod); err != nil {
			changes = nil
		}
	}
	for _, change := range changes {
		c := change.Container
		if !change.Restart {
			err = errors.Join(err, w.resizeContainer(ctx, pod, c.ID, change.Spec, change.MemoryLimit))
			continue
		}
		restarts = true
		if !stopsOthers { // Otherwise the plan may stop this container too. The next sync sees.
			p.Kill = append(p.Kill, plan.Kill{ID: c.ID, Name: c.Name, Message: "resize requires restart"})
			p.Start = append(p.Start, plan.Start{Spec: change.Spec, Attempt: c.Attempt + 1, Backoff: c.Backoff, Epoch: c.Epoch})
		}
	}
	if err == nil && restarts {
		return
	}
	if err == nil {
		err = k.cgroups.Update(ctx, pod)
	}
	if w.size.Finish(err) {
		w.event(pod, nil, corev1.EventTypeNormal, "ResizeCompleted", "Pod resize completed")
	}
	if err != nil && ctx.Err() == nil {
		w.event(pod, nil, corev1.EventTypeWarning, "ResizeError", "Applying the pod's resources failed: "+err.Error())
		if retry := time.Now().Add(resizeRetry); p.Wake.IsZero() || retry.Before(p.Wake) {
			p.Wake = retry
		}
	}
}

func (w *worker) resizeContainer(ctx context.Context, pod *corev1.Pod, id string, spec *corev1.Container, memoryLimit int64) error {
	k := w.kubelet
	r := k.cgroups.Container(pod, spec)
	r.HugepageLimits = nil // They cannot change, and containerd would append them to the old ones.
	err := k.cgroups.CheckMemory(k.cgroups.ContainerPath(pod, id), memoryLimit, r.MemoryLimitInBytes)
	if err == nil {
		_, err = k.runtime.UpdateContainerResources(ctx, &cri.UpdateContainerResourcesRequest{ContainerId: id, Linux: r})
	}
	if err != nil {
		return fmt.Errorf("resize container %s: %w", spec.Name, err)
	}
	w.size.Resized(id)
	return nil
}

// status computes the pod's status, including its resources.
func (w *worker) status(pod *corev1.Pod, o *plan.Observed) corev1.PodStatus {
	now := time.Now()
	status := plan.Status(pod, o, now)
	w.size.SetStatus(&status, o.Containers, o.Stopping, now)
	w.kubelet.setDeviceHealth(pod, &status)
	return status
}

// releaseResources frees what a pod held whose containers have stopped for good. It comes before
// the final status, on which the scheduler gives the room to another pod.
func (w *worker) releaseResources(ctx context.Context) {
	k := w.kubelet
	k.ledger.Release(w.uid)
	if err := k.cgroups.Remove(ctx, w.uid); err != nil && ctx.Err() == nil {
		w.log.Warn("removing the pod's cgroup failed; it is retried when the pod is deleted", "err", err)
	}
}
