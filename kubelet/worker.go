package kubelet

import (
	"context"
	"log/slog"
	"path/filepath"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/kubelet/plan"
	"github.com/xebec-io/xebec/kubelet/volume"
)

// worker is the pod worker. It alone starts and stops the containers of its pod.
//
// Other goroutines notify it through update, gone and wake, which never block. A sync (see pass)
// can take long, for example during an image pull or a graceful stop. Deleting the pod or
// shortening its grace period therefore cancels the sync in progress.
type worker struct {
	kubelet *Kubelet
	log     *slog.Logger
	uid     types.UID
	volumes *volume.Set
	news    chan struct{} // capacity 1; signals a change since the last sync began
	stopped chan struct{} // closed once no container of the pod runs or will run again

	mu        sync.Mutex // guards the fields below; held only briefly
	pod       *corev1.Pod
	removed   bool // the pod was deleted from the API
	done      bool // the pod is fully cleaned up
	interrupt context.CancelFunc
	verdict   *plan.Verdict          // set by fail
	maxGrace  time.Duration          // set by fail
	health    map[string]plan.Health // by container ID
	hooked    map[string]bool        // containers whose preStop hook has run, by ID

	// The fields below are used only by run and the functions it calls.
	setup     *plan.Failure
	failures  map[string]plan.Failure
	probes    map[string]context.CancelFunc // by container ID
	refreshed time.Time                     // when the volumes were last refreshed
	tokens    tokens
	publisher publisher
	helpers   sync.WaitGroup // probes, the publisher and volume refreshes
}

func newWorker(k *Kubelet, pod *corev1.Pod) *worker {
	w := &worker{
		kubelet:   k,
		log:       k.Logger.With("pod", pod.Namespace+"/"+pod.Name),
		uid:       pod.UID,
		volumes:   volume.New(filepath.Join(k.podDir(pod.UID), "volumes")),
		news:      make(chan struct{}, 1),
		stopped:   make(chan struct{}),
		pod:       pod,
		maxGrace:  ownGracePeriod,
		interrupt: func() {},
		health:    map[string]plan.Health{},
		failures:  map[string]plan.Failure{},
		probes:    map[string]context.CancelFunc{},
		hooked:    map[string]bool{},
	}
	w.publisher.init(k, pod)
	return w
}

func (w *worker) wake() {
	select {
	case w.news <- struct{}{}:
	default:
	}
}

func (w *worker) update(pod *corev1.Pod) {
	w.mu.Lock()
	if gracePeriod(pod) < gracePeriod(w.pod) || pod.DeletionTimestamp != nil && w.pod.DeletionTimestamp == nil {
		w.interrupt()
	}
	w.pod = pod
	w.mu.Unlock()
	w.publisher.stored(pod)
	w.wake()
}

// gone records that the pod was deleted from the API, and reports whether cleanup is complete.
func (w *worker) gone() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.removed {
		w.removed = true
		if w.pod.DeletionTimestamp == nil {
			w.interrupt()
		}
	}
	w.wake()
	return w.done
}

// finish records that cleanup is complete, and reports whether the pod was deleted from the API.
func (w *worker) finish() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.done = true
	return w.removed
}

// current returns the latest pod from the API server, or nil if it was deleted.
func (w *worker) current() *corev1.Pod {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.removed {
		return nil
	}
	return w.pod
}

// gracePeriod returns the pod's effective termination grace period.
func gracePeriod(pod *corev1.Pod) time.Duration {
	seconds := int64(corev1.DefaultTerminationGracePeriodSeconds)
	if pod.Spec.TerminationGracePeriodSeconds != nil {
		seconds = *pod.Spec.TerminationGracePeriodSeconds
	}
	if pod.DeletionGracePeriodSeconds != nil {
		seconds = *pod.DeletionGracePeriodSeconds
	}
	return time.Duration(seconds) * time.Second
}

// begin starts a sync. It returns a context that is canceled when the sync is interrupted, the
// latest pod, and whether the pod was deleted from the API.
func (w *worker) begin(ctx context.Context) (context.Context, *corev1.Pod, bool) {
	ctx, cancel := context.WithCancel(ctx)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.interrupt()
	w.interrupt = cancel
	return ctx, w.pod, w.removed
}

// run syncs the pod until it is fully cleaned up or ctx is done.
func (w *worker) run(ctx context.Context) {
	defer w.helpers.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	w.spawn(ctx, func() { w.publisher.run(ctx) })

	for ctx.Err() == nil {
		again, done := w.containedPass(ctx)
		if done {
			w.kubelet.pods.finished(w)
			return
		}
		timer := time.NewTimer(min(time.Until(again), resync))
		select {
		case <-ctx.Done():
		case <-w.news:
		case <-timer.C:
		}
		timer.Stop()
	}
}

// refreshInterval is how often files projected from API objects are refreshed.
const refreshInterval = time.Minute

// retryDelay is the wait after a runtime or API error that is not specific to the pod.
const retryDelay = time.Second

// pass syncs the pod once, like upstream's SyncPod. It returns when to sync again if no event
// arrives first, and whether the pod is fully cleaned up.
func (w *worker) pass(parent context.Context) (again time.Time, done bool) {
	ctx, pod, removed := w.begin(parent)
	o, err := w.observe(ctx)
	if err != nil {
		if ctx.Err() == nil {
			w.log.Warn("reading the pod's container statuses failed", "err", err)
		}
		return time.Now().Add(retryDelay), false
	}

	if removed || pod.DeletionTimestamp != nil {
		if err := w.end(ctx, pod, removed, o); err != nil {
			if ctx.Err() != nil {
				return time.Now(), false
			}
			w.log.Warn("pod cleanup failed, will retry", "err", err)
			return time.Now().Add(retryDelay), false
		}
		return time.Time{}, true
	}

	pod = w.publisher.withStatus(pod)
	if pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed {
		// A terminal phase is final, regardless of which component set it.
		if err := w.release(ctx, pod, o); err != nil && ctx.Err() == nil {
			w.log.Warn("stopping the terminated pod's containers failed", "err", err)
			return time.Now().Add(retryDelay), false
		}
		return time.Now().Add(resync), false
	}

	w.watchHealth(parent, pod, o)
	p := plan.Next(pod, o, time.Now())
	if p.Deadline && o.Verdict == nil {
		w.fail(plan.DeadlineExceeded, ownGracePeriod)
		return time.Now(), false
	}
	if o.Verdict != nil || p.Ended {
		if err = w.release(ctx, pod, o); err == nil {
			o, err = w.observe(ctx)
		}
		if err != nil {
			if ctx.Err() == nil {
				w.log.Warn("stopping the pod's containers failed", "err", err)
			}
			return time.Now().Add(retryDelay), false
		}
		w.publisher.publish(plan.Status(pod, o, time.Now()))
		return time.Now().Add(resync), false
	}
	w.publisher.publish(plan.Status(pod, o, time.Now()))
	if acted, err := w.carryOut(ctx, pod, o, &p); err != nil && ctx.Err() == nil {
		w.log.Warn("pod sync failed", "err", err)
		return time.Now().Add(retryDelay), false
	} else if acted {
		return time.Now(), false
	}
	w.refreshVolumes(parent, pod)
	if due := w.refreshed.Add(refreshInterval); p.Wake.IsZero() || due.Before(p.Wake) {
		return due, false
	}
	return p.Wake, false
}

// observe returns the runtime's state of the pod, plus probe results and recorded failures.
func (w *worker) observe(ctx context.Context) (*plan.Observed, error) {
	o, err := w.kubelet.runtime.observe(ctx, w.uid)
	if err != nil {
		return nil, err
	}
	o.HostIPs = w.kubelet.hostIPs()
	o.Failures, o.Setup = w.failures, w.setup
	o.Health = map[string]plan.Health{}
	w.mu.Lock()
	defer w.mu.Unlock()
	o.Verdict = w.verdict
	for id, h := range w.health {
		o.Health[id] = h
	}
	return o, nil
}

// carryOut executes the plan and reports whether it started or stopped anything. A failure to start
// a container is not returned as an error. It is recorded for the pod status and the next plan.
func (w *worker) carryOut(ctx context.Context, pod *corev1.Pod, o *plan.Observed, p *plan.Plan) (acted bool, err error) {
	for _, kill := range p.Kill {
		w.stopProbe(kill.ID)
		if err := w.stopContainer(ctx, pod, kill.ID, kill.Name, kill.Message, gracePeriod(pod)); err != nil {
			return false, err
		}
	}
	if p.NewSandbox {
		w.startSandbox(ctx, pod, p.Attempt)
	}
	for _, id := range p.Remove {
		if err := w.kubelet.runtime.remove(ctx, id); err != nil {
			return false, err
		}
	}
	for i := range p.Start {
		if ctx.Err() != nil {
			return false, ctx.Err()
		}
		w.startContainer(ctx, pod, o.Sandbox, &p.Start[i])
	}
	return len(p.Kill) > 0 || p.NewSandbox || len(p.Start) > 0, nil
}

// refreshVolumes refreshes the files projected from API objects. It does so in the background, so
// that a slow API server does not delay container operations.
func (w *worker) refreshVolumes(ctx context.Context, pod *corev1.Pod) {
	if time.Since(w.refreshed) < refreshInterval {
		return
	}
	w.refreshed = time.Now()
	w.spawn(ctx, func() {
		if err := w.volumes.Refresh(pod, w.kubelet.node.allocatable(), w.sources(ctx)); err != nil && ctx.Err() == nil {
			w.log.Warn("volume refresh failed", "err", err)
		}
	})
}
