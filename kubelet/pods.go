package kubelet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/tools/cache"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/kube/informer"
	"github.com/xebec-io/xebec/internal/logdir"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/internal/wellknown/kubeletdir"
	"github.com/xebec-io/xebec/kubelet/internal/staticpod"
)

// pods holds one worker for each pod on the node. An orphaned pod that left sandboxes or files
// behind also gets a worker, which cleans them up.
type pods struct {
	kubelet *Kubelet
	// listed is closed once the ledger has the pods that were running at the start. New pods are
	// admitted only then.
	listed chan struct{}
	// mirrorsChanged has capacity 1, and signals a change of the static pods or their mirror pods.
	mirrorsChanged chan struct{}

	mu      sync.Mutex // guards workers and start; acquired before worker.mu
	workers map[types.UID]*worker
	start   func(*worker) // nil until run sets it
}

func newPods(k *Kubelet) *pods {
	return &pods{kubelet: k, listed: make(chan struct{}), mirrorsChanged: make(chan struct{}, 1), workers: map[types.UID]*worker{}}
}

// run starts a worker for each pod bound to the node. It returns after all workers have exited.
func (p *pods) run(ctx context.Context, ready cache.InformerSynced) error {
	k := p.kubelet
	factory := informers.NewSharedInformerFactoryWithOptions(k.Client, 0, informers.WithTweakListOptions(func(o *metav1.ListOptions) {
		o.FieldSelector = fields.OneTermEqualSelector("spec.nodeName", k.NodeName).String()
	}))
	source := factory.Core().V1().Pods().Informer()
	listed, err := informer.Watch(ctx, source, func(old, pod *corev1.Pod) {
		if _, mirror := staticpod.Mirrored(cmp.Or(pod, old)); mirror {
			signal(p.mirrorsChanged)
		} else if pod == nil {
			p.gone(old)
		} else {
			p.update(pod)
		}
	})
	if err != nil {
		return fmt.Errorf("watch pods: %w", err)
	}

	var workers sync.WaitGroup
	defer workers.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // Runs before workers.Wait, so that a panic does not block on the workers.
	p.mu.Lock()
	p.start = func(w *worker) {
		workers.Go(func() { component.Guard(ctx, func() { w.run(ctx) }) })
	}
	p.mu.Unlock()
	static := staticpod.Dir{Path: k.StaticPodPath, Node: k.NodeName}
	if static.Path != "" {
		// The first read comes before adoptOrphans, which would take the static pods for orphans.
		problem := p.readManifests(&static, "")
		workers.Go(func() { component.Guard(ctx, func() { p.watchManifests(ctx, &static, problem) }) })
	}

	// Other pods wait for the pod network and, for environment variables, the Service cache.
	if !cache.WaitForCacheSync(ctx.Done(), ready) || !k.node.waitForNetwork(ctx) {
		return nil
	}
	defer informer.Start(ctx, factory)()
	if !cache.WaitForCacheSync(ctx.Done(), listed) {
		return nil
	}
	close(p.listed)
	mirrors := component.Loop{
		Name: "mirror pods", Logger: k.Logger, Advisory: true, Changed: p.mirrorsChanged, Resync: resync,
		Backoff: wait.Backoff{First: firstAPIRetry, Max: resync},
		Sync:    func(ctx context.Context) error { return p.syncMirrors(ctx, source.GetStore()) },
	}
	workers.Go(func() { component.Guard(ctx, func() { mirrors.Run(ctx) }) })
	for {
		if err := p.adoptOrphans(ctx); err != nil && ctx.Err() == nil {
			k.Logger.Warn("orphaned pod cleanup failed", "err", err)
		}
		if err := k.pruneLogLinks(); err != nil {
			k.Logger.Warn("removing stale log links failed", "err", err)
		}
		k.pruneUnreadLogs(logdir.MaxUnreadBytes)
		if !wait.For(ctx, resync) {
			return nil
		}
	}
}

func (p *pods) update(pod *corev1.Pod) {
	if pod.Spec.NodeName != p.kubelet.NodeName {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	// The scheduler may fill the room of a terminated or deleted pod at once, so it is freed here, in
	// the order of the watch events.
	if ended(pod.Status.Phase) {
		p.kubelet.ledger.Release(pod.UID)
	}
	w := p.workers[pod.UID]
	if w == nil {
		w = newWorker(p.kubelet, pod)
		if pod.Status.StartTime != nil && !ended(pod.Status.Phase) {
			w.restore(pod)
		}
		p.workers[pod.UID] = w
		p.start(w)
		return
	}
	w.update(pod)
}

// gone handles the deletion of a pod from the API.
func (p *pods) gone(pod *corev1.Pod) {
	p.kubelet.ledger.Release(pod.UID)
	p.mu.Lock()
	defer p.mu.Unlock()
	w := p.workers[pod.UID]
	if w == nil {
		return
	}
	if w.gone() {
		delete(p.workers, pod.UID)
	}
}

// finished is called by a worker that has cleaned up its pod. The worker stays in the map until the
// pod is deleted from the API, because a late update would otherwise start the pod again.
func (p *pods) finished(w *worker) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if w.finish() {
		delete(p.workers, w.uid)
	}
}

func (p *pods) wake(uid types.UID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if w := p.workers[uid]; w != nil {
		w.wake()
	}
}

// retry makes a pod's worker retry what has failed, without waiting for the back-off.
func (p *pods) retry(uid types.UID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if w := p.workers[uid]; w != nil {
		w.retryEarly.Store(true)
		w.wake()
	}
}

func (p *pods) wakeAll() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, w := range p.workers {
		w.wake()
	}
}

// adoptOrphans starts cleanup workers for pods that no longer exist in the API but still have
// sandboxes or files on the node.
func (p *pods) adoptOrphans(ctx context.Context) error {
	left := map[types.UID]*corev1.Pod{}
	uids, err := p.kubelet.podsWithFiles()
	if err != nil {
		return err
	}
	for _, uid := range uids {
		left[uid] = &corev1.Pod{ObjectMeta: metav1.ObjectMeta{UID: uid}}
	}
	sandboxes, err := p.kubelet.runtime.sandboxes(ctx, "")
	if err != nil {
		return err
	}
	for _, s := range sandboxes {
		uid := types.UID(s.Labels[labelPodUID])
		if uid == "" || s.Annotations[annotationGrace] == "" {
			continue // This kubelet did not create the sandbox.
		}
		left[uid] = sandboxPod(s)
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	for uid, pod := range left {
		if p.workers[uid] != nil {
			continue
		}
		w := newWorker(p.kubelet, pod)
		w.gone()
		p.workers[uid] = w
		p.start(w)
	}
	return nil
}

// logDirName matches the names that podLogDir gives, and captures the UID.
var logDirName = regexp.MustCompile(`^[^_]+_[^_]+_([0-9a-f-]{32,36})$`)

// podsWithFiles lists the pods that have a directory or logs. Logs can be all that is left: the
// kubelet may die between the two removals, and the runtime recreates the directory of a log that
// it opens.
func (k *Kubelet) podsWithFiles() (uids []types.UID, _ error) {
	dirs, err := os.ReadDir(k.podsDir())
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	for _, d := range dirs {
		uids = append(uids, types.UID(d.Name()))
	}
	logs, err := os.ReadDir(k.LogDir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	for _, d := range logs {
		if match := logDirName.FindStringSubmatch(d.Name()); match != nil {
			uids = append(uids, types.UID(match[1]))
		}
	}
	return uids, nil
}

// sandboxPod reconstructs enough of a pod from its sandbox to stop it.
func sandboxPod(s *cri.PodSandbox) *corev1.Pod {
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{
		UID: types.UID(s.Labels[labelPodUID]), Name: s.Labels[labelPodName], Namespace: s.Labels[labelPodNamespace],
	}}
	if grace, err := time.ParseDuration(s.Annotations[annotationGrace]); err == nil {
		pod.Spec.TerminationGracePeriodSeconds = new(int64(grace / time.Second))
	}
	return pod
}

// makeDirs creates the kubelet's directories. The pods directory holds secrets, so other users are
// denied access to it, even if it already exists.
func (k *Kubelet) makeDirs() error {
	if err := os.MkdirAll(k.podsDir(), 0o750); err != nil {
		return err
	}
	return os.Chmod(k.podsDir(), 0o750)
}

func (k *Kubelet) podsDir() string { return filepath.Join(k.RootDir, kubeletdir.Pods) }

// podDir returns the directory for a pod's volumes, hosts file and termination messages.
func (k *Kubelet) podDir(uid types.UID) string { return filepath.Join(k.podsDir(), string(uid)) }

// podLogDir returns the directory for a pod's container logs, named as log collectors expect.
func (k *Kubelet) podLogDir(pod *corev1.Pod) string {
	return filepath.Join(k.LogDir, pod.Namespace+"_"+pod.Name+"_"+string(pod.UID))
}

// podDirs returns the directories in which a pod takes space: for volumes and for logs.
func (k *Kubelet) podDirs(pod *corev1.Pod) (volumes, logs string) {
	return filepath.Join(k.podDir(pod.UID), "volumes"), k.podLogDir(pod)
}

// list returns the pods that are bound to this node and still exist in the API.
func (p *pods) list() *corev1.PodList {
	list := &corev1.PodList{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "PodList"}}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, w := range p.workers {
		if pod := w.current(); pod != nil {
			list.Items = append(list.Items, *w.publisher.withStatus(pod))
		}
	}
	return list
}

// byName returns the newest pod with the given name and its latest status, or nil if there is none.
func (p *pods) byName(namespace, name string) *corev1.Pod {
	p.mu.Lock()
	defer p.mu.Unlock()
	var found *corev1.Pod
	for _, w := range p.workers {
		pod := w.current()
		if pod != nil && pod.Namespace == namespace && pod.Name == name && (found == nil || found.CreationTimestamp.Before(&pod.CreationTimestamp)) {
			found = w.publisher.withStatus(pod)
		}
	}
	return found
}
