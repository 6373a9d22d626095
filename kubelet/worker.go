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

// worker runs one pod: it is the only one who starts and ends the pod's containers.
//
// Others hand it news by update, gone and wake, which never block. A pass over the pod may take long (an image is
// pulled, a container takes its time to end); news that cannot wait, namely that the pod is to end or to end sooner,
// interrupt it.
type worker struct {
	kubelet *Kubelet
	log     *slog.Logger
	uid     types.UID
	volumes *volume.Set
	news    chan struct{} // holds one: something changed since the last pass began

	mu        sync.Mutex // guards the following; held for moments only
	pod       *corev1.Pod
	removed   bool // the API has no such pod any more
	done      bool // nothing of the pod is left on the node
	interrupt context.CancelFunc
	health    map[string]plan.Health // by container ID
	hooked    map[string]bool        // containers whose preStop hook has run, by ID

	// Only run and what it calls touch the following.
	setup     *plan.Failure
	failures  map[string]plan.Failure
	verdict   *plan.Verdict
	probes    map[string]context.CancelFunc // by container ID
	refreshed time.Time                     // when the volumes were last brought up to date
	tokens    tokens
	publisher publisher
	helpers   sync.WaitGroup // probes, the publisher and refreshes of volumes
}

func newWorker(k *Kubelet, pod *corev1.Pod) *worker {
	w := &worker{
		kubelet:   k,
		log:       k.Logger.With("pod", pod.Namespace+"/"+pod.Name),
		uid:       pod.UID,
		volumes:   volume.New(filepath.Join(k.podDir(pod.UID), "volumes")),
		news:      make(chan struct{}, 1),
		pod:       pod,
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

// gone notes that the API has no such pod, and tells whether nothing of it is left.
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

// finish notes that nothing of the pod is left, and tells whether the API has no such pod either.
func (w *worker) finish() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.done = true
	return w.removed
}

// current returns the pod as the API last showed it; nil: it has none.
func (w *worker) current() *corev1.Pod {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.removed {
		return nil
	}
	return w.pod
}

// gracePeriod is how long the pod's containers have to end.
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

// begin returns the newest pod and a context that ends when the pass has to make way.
func (w *worker) begin(ctx context.Context) (context.Context, *corev1.Pod, bool) {
	ctx, cancel := context.WithCancel(ctx)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.interrupt()
	w.interrupt = cancel
	return ctx, w.pod, w.removed
}

// run works for the pod until nothing of it is left, or ctx is done.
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

// refreshInterval is how often files that show API objects are compared with them.
const refreshInterval = time.Minute

// retryDelay follows an error of the runtime or the API that says nothing about the pod.
const retryDelay = time.Second

// pass looks at the pod once and does what is due. It returns when to look again if no news comes before.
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
		// What ended stays ended, whoever said so.
		if err := w.quiet(ctx, pod, o); err != nil && ctx.Err() == nil {
			w.log.Warn("stopping the orphaned pod failed", "err", err)
			return time.Now().Add(retryDelay), false
		}
		return time.Now().Add(resync), false
	}

	w.watchHealth(parent, pod, o)
	p := plan.Next(pod, o, time.Now())
	if p.Deadline {
		w.verdict = &plan.DeadlineExceeded
	}
	if p.Deadline || p.Ended {
		if err := w.quiet(ctx, pod, o); err != nil {
			w.log.Warn("stopping the pod's containers failed", "err", err)
			return time.Now().Add(retryDelay), false
		}
		if o, err = w.observe(ctx); err != nil {
			return time.Now().Add(retryDelay), false
		}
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

// observe adds what only the kubelet knows to what the runtime reports.
func (w *worker) observe(ctx context.Context) (*plan.Observed, error) {
	o, err := w.kubelet.runtime.observe(ctx, w.uid)
	if err != nil {
		return nil, err
	}
	o.HostIPs = w.kubelet.hostIPs()
	o.Failures, o.Setup, o.Verdict = w.failures, w.setup, w.verdict
	o.Health = map[string]plan.Health{}
	w.mu.Lock()
	defer w.mu.Unlock()
	for id, h := range w.health {
		o.Health[id] = h
	}
	return o, nil
}

// carryOut does what the plan says, and tells whether it did anything. What keeps a container from starting is no error
// here: it is noted, shown in the pod's status, and part of the next plan.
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

// refreshVolumes brings files that show API objects up to date, beside the worker: the API may be slow to answer, and
// containers must not wait for that.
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
