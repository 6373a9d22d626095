package kubelet

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/internal/kube/seconds"
	"github.com/xebec-io/xebec/kubelet/internal/coverage"
	"github.com/xebec-io/xebec/kubelet/internal/objects"
	"github.com/xebec-io/xebec/kubelet/internal/persistent"
	"github.com/xebec-io/xebec/kubelet/internal/podcert"
	"github.com/xebec-io/xebec/kubelet/internal/resize"
	"github.com/xebec-io/xebec/kubelet/internal/tokens"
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

	size          resize.State
	objects       *objects.View
	tokens        tokens.Cache
	certificates  *podcert.Set
	volumeChanges map[int]chan struct{} // like news, for each projected or persistent volume by index
	retryEarly    atomic.Bool           // an object that the pod refers to has changed

	mu        sync.Mutex // guards the fields below; held only briefly
	pod       *corev1.Pod
	removed   bool // the pod was deleted from the API
	done      bool // the pod is fully cleaned up
	interrupt context.CancelFunc
	verdict   *plan.Verdict          // set by fail
	maxGrace  time.Duration          // set by fail
	health    map[string]plan.Health // by container ID
	hooked    map[string]bool        // containers whose preStop hook has run, by ID
	unhealthy map[string]string      // by name, the ID of the last instance that was stopped for a failed probe
	starting  string                 // see setStarting
	replaced  []string               // see setReplaced
	setup     *plan.Failure
	failures  map[string]plan.Failure

	// The fields below are used only by run and the functions it calls. During whileReporting, the
	// first two belong to the reporting goroutine.
	probes        map[string]context.CancelFunc // by container ID
	readinessOnly bool                          // the pod is stopping, so only readiness is probed
	stopRefresh   context.CancelFunc            // nil until the volumes are being refreshed
	released      bool                          // the persistent volumes are unmounted
	release       plan.Failure                  // the back-off for that
	publisher     publisher
	helpers       sync.WaitGroup // probes, the publisher and volume refreshes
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
		unhealthy: map[string]string{},
	}
	w.volumeChanges = map[int]chan struct{}{}
	for i := range pod.Spec.Volumes {
		if v := &pod.Spec.Volumes[i]; isProjected(v) || persistent.Handles(v) {
			w.volumeChanges[i] = make(chan struct{}, 1)
		}
	}
	w.objects = k.objects.View(w.sourcesChanged)
	w.certificates = podcert.New(k.Client, w.objects)
	w.publisher.init(k, pod)
	return w
}

func (w *worker) wake() { signal(w.news) }

// signal sends to a channel of capacity 1, unless a signal is already pending.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (w *worker) update(pod *corev1.Pod) {
	w.mu.Lock()
	if gracePeriod(pod) < gracePeriod(w.pod) || pod.DeletionTimestamp != nil && w.pod.DeletionTimestamp == nil {
		w.interrupt()
	}
	old := w.pod
	w.pod = pod
	w.mu.Unlock()
	w.publisher.stored(pod)
	if old.Generation != pod.Generation || !maps.Equal(old.Labels, pod.Labels) || !maps.Equal(old.Annotations, pod.Annotations) {
		w.sourcesChanged() // Downward API volumes show these.
	}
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
	byDefault := new(int64(corev1.DefaultTerminationGracePeriodSeconds))
	return seconds.Duration(*cmp.Or(pod.DeletionGracePeriodSeconds, pod.Spec.TerminationGracePeriodSeconds, byDefault))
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
	defer w.objects.Close()
	defer w.kubelet.metrics.forgetProbes(w.uid)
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

// retryDelay is the wait after a runtime or API error that is not specific to the pod.
const retryDelay = time.Second

// pass syncs the pod once, like upstream's SyncPod. It returns when to sync again if no event
// arrives first, and whether the pod is fully cleaned up.
func (w *worker) pass(parent context.Context) (again time.Time, done bool) {
	ctx, pod, removed := w.begin(parent)
	again, done, err := w.sync(ctx, parent, w.publisher.withStatus(pod), removed)
	switch {
	case err == nil:
		return again, done
	case ctx.Err() != nil:
		return time.Now(), false
	}
	w.log.Warn("pod sync failed, will retry", "err", err)
	if pod.DeletionTimestamp != nil && !removed {
		w.event(pod, nil, corev1.EventTypeWarning, "FailedKillPod", "error killing pod: "+err.Error())
	}
	return time.Now().Add(retryDelay), false
}

// sync is the body of pass. ctx ends when the sync is interrupted, and parent when the worker ends.
func (w *worker) sync(ctx, parent context.Context, pod *corev1.Pod, removed bool) (again time.Time, done bool, err error) {
	deleted := removed || pod.DeletionTimestamp != nil
	if w.terminated() {
		if again, released := w.releaseVolumes(ctx, pod); !released {
			return again, false, nil
		}
		if !deleted {
			return time.Now().Add(resync), false, nil
		}
		err = w.cleanUp(ctx, pod, removed)
		return again, err == nil, err
	}
	w.endBackoffIfChanged()
	o, err := w.observe(ctx)
	if err != nil {
		return again, false, err
	}
	if deleted || ended(pod.Status.Phase) || o.Verdict != nil {
		return time.Now().Add(resync), false, w.terminate(ctx, parent, pod, o)
	}

	if verdict, lost := plan.Lost(pod, o); lost {
		w.fail(verdict, ownGracePeriod)
		return time.Now(), false, nil
	}
	// Only a pod that never ran is checked, so that an upgrade stops no pod.
	if o.Sandbox == nil && pod.Status.Phase != corev1.PodRunning {
		if err := coverage.Check(pod); err != nil {
			w.event(pod, nil, corev1.EventTypeWarning, coverage.Reason, err.Error())
			w.fail(plan.Verdict{Reason: coverage.Reason, Message: "Pod was rejected: " + err.Error()}, ownGracePeriod)
			return time.Now(), false, nil
		}
	}

	if pod, err = w.allocate(ctx, pod, o); pod == nil {
		return time.Now(), false, err
	}
	w.resumeClaims(ctx, pod)
	w.watchHealth(parent, pod, o)
	p := plan.Next(pod, o, time.Now())
	if needsUserNamespace(pod, o, &p) {
		o.Sandbox.Ready = false
		p = plan.Next(pod, o, time.Now())
	}
	if p.Deadline {
		w.fail(plan.DeadlineExceeded, ownGracePeriod)
		return time.Now(), false, nil
	}
	if p.Ended {
		return time.Now().Add(resync), false, w.terminate(ctx, parent, pod, o)
	}
	w.resize(ctx, pod, o, &p)
	w.watchSources(pod)
	w.refreshVolumes(parent)
	w.report(pod, o)
	if len(p.Kill) > 0 || p.NewSandbox || len(p.Remove) > 0 || len(p.Start) > 0 {
		return time.Now(), false, w.whileReporting(parent, false, func() error { return w.carryOut(ctx, pod, o, &p) })
	}
	if p.Wake.IsZero() {
		return time.Now().Add(resync), false, nil
	}
	return p.Wake, false, nil
}

// endBackoffIfChanged makes failed volume setups and container configurations due again if an
// object that the pod refers to has changed.
func (w *worker) endBackoffIfChanged() {
	if !w.retryEarly.Swap(false) {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.setup != nil {
		w.setup.Retry = time.Time{}
	}
	for name, f := range w.failures {
		if f.Reason == reasonConfig {
			f.Retry = time.Time{}
			w.failures[name] = f
		}
	}
}

// observe returns the runtime's state of the pod, plus probe results and recorded failures.
func (w *worker) observe(ctx context.Context) (*plan.Observed, error) {
	o, err := w.kubelet.runtime.observe(ctx, w.uid)
	if err != nil {
		return nil, err
	}
	o.HostIPs = w.kubelet.node.HostIPs()
	if o.Sandbox != nil {
		o.Sandbox.IPs = primaryFirst(o.Sandbox.IPs, w.kubelet.Addresses)
	}
	if o.Sandbox != nil && w.kubelet.node.stranded(o.Sandbox) {
		o.Sandbox.Ready = false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	o.Health, o.Failures, o.Setup, o.Verdict = maps.Clone(w.health), maps.Clone(w.failures), w.setup, w.verdict
	for i := range o.Containers {
		c := &o.Containers[i]
		if w.health[c.ID].Failed != "" && c.State == plan.Running {
			w.unhealthy[c.Name] = c.ID
		}
		c.Unhealthy = w.unhealthy[c.Name] == c.ID
		if c.ID == w.starting || c.State == plan.Exited && slices.Contains(w.replaced, c.ID) {
			c.State = plan.Created
		}
	}
	return o, nil
}

// carryOut executes the plan. A failure to start a sandbox or a container is not returned as an
// error. It is recorded for the pod status and the next plan.
func (w *worker) carryOut(ctx context.Context, pod *corev1.Pod, o *plan.Observed, p *plan.Plan) error {
	w.setReplaced(p)
	defer w.setReplaced(&plan.Plan{})
	if deadline, ok := plan.ActiveDeadline(pod); ok { // A pull or a hook may last longer.
		defer time.AfterFunc(time.Until(deadline), func() { w.fail(plan.DeadlineExceeded, ownGracePeriod) }).Stop()
	}
	if err := w.stopContainers(ctx, pod, p.Kill); err != nil {
		return err
	}
	if p.NewSandbox {
		w.startSandbox(ctx, pod, o, p.Attempt)
	}
	if len(p.Start) > 0 {
		if err := w.admitToNetwork(ctx, pod, o); err != nil {
			return err
		}
	}
	for i := range p.Start {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		w.startContainer(ctx, pod, o.Sandbox, &p.Start[i])
	}
	for _, id := range p.Remove {
		if err := w.kubelet.runtime.remove(ctx, id); err != nil {
			return err
		}
	}
	return nil
}

// setReplaced names the containers that a plan stops and starts again. They count as waiting in
// between, because under the Never policy the API lets no container leave the terminated state.
func (w *worker) setReplaced(p *plan.Plan) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.replaced = nil
	for _, kill := range p.Kill {
		if slices.ContainsFunc(p.Start, func(s plan.Start) bool { return s.Spec.Name == kill.Name }) {
			w.replaced = append(w.replaced, kill.ID)
		}
	}
}
