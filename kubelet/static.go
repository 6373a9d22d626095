package kubelet

import (
	"context"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/kubelet/internal/qos"
	"github.com/xebec-io/xebec/kubelet/internal/staticpod"
)

const manifestInterval = time.Second // how often the static pods' directory is read

// watchManifests calls readManifests until ctx is done.
func (p *pods) watchManifests(ctx context.Context, dir *staticpod.Dir, problem string) {
	for wait.For(ctx, manifestInterval) {
		problem = p.readManifests(dir, problem)
	}
}

// readManifests starts and stops static pods to match their files. It returns what is wrong with
// the files, and logs that unless it is the same as last time.
func (p *pods) readManifests(dir *staticpod.Dir, last string) (problem string) {
	wanted, err := dir.Read()
	if err != nil {
		if problem = err.Error(); problem != last {
			p.kubelet.Logger.Error("reading static pods failed", "err", err)
		}
	}
	for _, pod := range p.static() {
		if !slices.ContainsFunc(wanted, func(w *corev1.Pod) bool { return w.UID == pod.UID }) {
			p.gone(pod)
			signal(p.mirrorsChanged)
		}
	}
	for _, pod := range wanted {
		if !p.hasWorkerFor(pod) {
			p.update(pod)
			signal(p.mirrorsChanged)
		}
	}
	return problem
}

// static returns the static pods whose files exist.
func (p *pods) static() (list []*corev1.Pod) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, w := range p.workers {
		if pod := w.current(); pod != nil && qos.Static(pod) {
			list = append(list, pod)
		}
	}
	return list
}

// hasWorkerFor reports whether a static pod has a worker, or must wait for its previous version to
// terminate, which may hold the same host ports and files.
func (p *pods) hasWorkerFor(pod *corev1.Pod) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, w := range p.workers {
		w.mu.Lock()
		previous := w.removed && staticpod.SameName(w.pod, pod)
		w.mu.Unlock()
		if previous || w.uid == pod.UID {
			return true
		}
	}
	return false
}

// syncMirrors maintains the mirror pods, and hands each to its static pod's status manager. It
// needs a synced store of the node's pods.
func (p *pods) syncMirrors(ctx context.Context, store cache.Store) error {
	var mirrors []*corev1.Pod
	p.mu.Lock()
	for _, object := range store.List() {
		mirror := object.(*corev1.Pod)
		if uid, ok := staticpod.Mirrored(mirror); ok {
			mirrors = append(mirrors, mirror)
			if w := p.workers[uid]; w != nil {
				w.publisher.mirrored(mirror)
			}
		}
	}
	p.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	return staticpod.SyncMirrors(ctx, p.kubelet.Client, p.static(), mirrors)
}
