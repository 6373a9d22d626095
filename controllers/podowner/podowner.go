// Package podowner provides pod control and expectations for workload controllers. [Pods] adopts,
// creates and deletes the pods of one kind of workload, and tracks each write until the informer
// cache reflects it.
//
// A controller must call Satisfied before it counts pods. While that returns false, the cache does
// not yet show the controller's own writes.
package podowner

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/rand"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/controllers/owner"
	"github.com/xebec-io/xebec/controllers/pod"
	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/component"
)

// Burst bounds how many pods one reconciliation should create or delete.
const Burst = 500

// parallel bounds the requests that one reconciliation has in flight.
const parallel = 32

// verifyAfter is how long an expectation waits for the cache before it is checked with the server.
const verifyAfter = 5 * time.Second

// Owner is a workload.
type Owner interface {
	runtime.Object
	metav1.Object
}

// Pods controls the pods of all workloads of one kind.
type Pods struct {
	reconcile.Config
	kind     schema.GroupVersionKind
	informer cache.SharedIndexInformer
	expected *expectations
	loop     *reconcile.Loop[cache.ObjectName] // set by Watch

	// MayAdopt reports whether o may adopt an orphan that matches its selector. Nil means always.
	MayAdopt func(o Owner, orphan *corev1.Pod) bool
}

// New returns the pod control for workloads of a kind. Call Watch or WatchChanges first.
func New(cfg reconcile.Config, kind schema.GroupVersionKind) *Pods {
	return &Pods{Config: cfg, kind: kind, informer: cfg.Informers.Core().V1().Pods().Informer(), expected: newExpectations()}
}

// Watch queues the current and the previous owner of each pod that changes. For an orphan, it
// queues the workloads that adopters returns. The initial pods count as changed.
func (p *Pods) Watch(loop *reconcile.Loop[cache.ObjectName], adopters func(*corev1.Pod) []cache.ObjectName) error {
	p.loop = loop
	return reconcile.Watch(loop, p.informer, p.handler(adopters))
}

// WatchChanges is Watch for a controller that queues all workloads at its start. It skips the initial
// pods, and lets workloads that change overtake the initial ones.
func (p *Pods) WatchChanges(loop *reconcile.Loop[cache.ObjectName], adopters func(*corev1.Pod) []cache.ObjectName) error {
	p.loop = loop
	loop.PreferChanges()
	return reconcile.WatchChanges(loop, p.informer, p.handler(adopters))
}

func (p *Pods) handler(adopters func(*corev1.Pod) []cache.ObjectName) func(old, new *corev1.Pod) {
	enqueue := func(pod *corev1.Pod) {
		ref := metav1.GetControllerOfNoCopy(pod)
		switch {
		case ref == nil:
			for _, name := range adopters(pod) {
				p.loop.Add(name)
			}
		case ref.Kind == p.kind.Kind:
			p.loop.Add(cache.NewObjectName(pod.Namespace, ref.Name))
		}
	}
	return func(old, new *corev1.Pod) {
		current := new
		if current == nil {
			current = old
		}
		if ref := metav1.GetControllerOfNoCopy(current); ref != nil {
			p.expected.met(ref.UID, change{pod: current.Name})
			if new == nil || new.DeletionTimestamp != nil {
				p.expected.met(ref.UID, change{pod: current.Name, removal: true})
			}
		}
		if old != nil && new != nil {
			if old.ResourceVersion == new.ResourceVersion {
				return
			}
			if !metav1.IsControlledBy(new, &metav1.ObjectMeta{UID: ownerUID(old)}) {
				enqueue(old) // it lost the pod
			}
		}
		enqueue(current)
	}
}

// WatchOwners queues each workload of type T that changes.
func WatchOwners[T any, P interface {
	*T
	Owner
}](p *Pods, loop *reconcile.Loop[cache.ObjectName], source cache.SharedInformer) error {
	return reconcile.Watch(loop, source, func(old, new *T) {
		if new == nil {
			p.expected.forget(P(old).GetUID())
			new = old
		}
		loop.Add(cache.MetaObjectToName(P(new)))
	})
}

func ownerUID(p *corev1.Pod) types.UID {
	if ref := metav1.GetControllerOfNoCopy(p); ref != nil {
		return ref.UID
	}
	return ""
}

// Names converts the result of a lister method such as GetPodReplicaSets for Watch. These methods
// return an error when no workload matches.
func Names[T metav1.Object](owners []T, err error) []cache.ObjectName {
	if err != nil {
		return nil
	}
	names := make([]cache.ObjectName, len(owners))
	for i := range owners {
		names[i] = cache.MetaObjectToName(owners[i])
	}
	return names
}

// Satisfied reports whether the cache shows all pod creations and deletions that were sent for o.
// Call it before reading the pods. While it returns false, o is queued again every few seconds.
//
// The cache never shows a write that timed out without effect, or a pod that came and went between
// two lists. Old expectations are therefore checked against the server.
func (p *Pods) Satisfied(ctx context.Context, o Owner) bool {
	for _, c := range p.expected.addedBy(o.GetUID(), time.Now().Add(-verifyAfter)) {
		if !p.cacheIsCurrent(ctx, cache.NewObjectName(o.GetNamespace(), c.pod)) {
			break
		}
		p.expected.met(o.GetUID(), c)
	}
	if p.Settled(o.GetUID()) {
		return true
	}
	p.loop.AddAfter(cache.MetaObjectToName(o), verifyAfter)
	return false
}

// Settled reports whether an owner has no open expectations. Unlike Satisfied, it does nothing to
// resolve them.
func (p *Pods) Settled(owner types.UID) bool { return p.expected.satisfied(owner) }

// cacheIsCurrent reports whether the cache and the server agree on whether a pod exists and whether
// it is being deleted. It returns false if the server cannot be reached.
func (p *Pods) cacheIsCurrent(ctx context.Context, name cache.ObjectName) bool {
	live, err := p.Client.CoreV1().Pods(name.Namespace).Get(ctx, name.Name, metav1.GetOptions{})
	item, _, _ := p.informer.GetIndexer().GetByKey(name.String()) // an in-memory store does not fail
	cached, exists := item.(*corev1.Pod)
	if err != nil {
		return apierrors.IsNotFound(err) && !exists
	}
	return exists && cached.UID == live.UID && (cached.DeletionTimestamp == nil) == (live.DeletionTimestamp == nil)
}

// Owned returns an owner's pods without claiming any. They are shared: copy before changing.
func (p *Pods) Owned(owner types.UID) []*corev1.Pod { return pod.Owned(p.informer.GetIndexer(), owner) }

// Claim adopts the orphans that match selector, releases the pods that no longer match, and returns
// the pods that o controls. live reads the owner from the server.
func (p *Pods) Claim(ctx context.Context, o Owner, selector *metav1.LabelSelector, live func(context.Context) (metav1.Object, error)) ([]*corev1.Pod, error) {
	candidates := p.Owned(o.GetUID())
	for _, orphan := range pod.Orphans(p.informer.GetIndexer(), o.GetNamespace()) {
		if pod.Active(orphan) && (p.MayAdopt == nil || p.MayAdopt(o, orphan)) {
			candidates = append(candidates, orphan)
		}
	}
	return owner.Claims[*corev1.Pod]{
		Controller: o,
		Kind:       p.kind,
		Selector:   selector,
		Live:       live,
		Patch: func(ctx context.Context, name string, patch []byte) (*corev1.Pod, error) {
			return p.Client.CoreV1().Pods(o.GetNamespace()).Patch(ctx, name, types.MergePatchType, patch, metav1.PatchOptions{})
		},
	}.Settle(ctx, candidates)
}

// FromTemplate builds a pod for o. The name is generated here and not by the server, so that the
// pod can be expected before it exists.
func (p *Pods) FromTemplate(o Owner, template *corev1.PodTemplateSpec) *corev1.Pod {
	const suffix, longest = 5, 63
	prefix := o.GetName() + "-"
	template = template.DeepCopy()
	return &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{
			Namespace:       o.GetNamespace(),
			GenerateName:    prefix,
			Name:            prefix[:min(len(prefix), longest-suffix)] + rand.String(suffix),
			Labels:          template.Labels,
			Annotations:     template.Annotations,
			Finalizers:      template.Finalizers,
			OwnerReferences: []metav1.OwnerReference{*metav1.NewControllerRef(o, p.kind)},
		},
		Spec: template.Spec,
	}
}

// Create creates count pods, of which next(i) builds the i-th. It uses slow start: batches of 1, 2,
// 4 and so on, so that few requests are sent when all would fail, for example on a quota.
func (p *Pods) Create(ctx context.Context, o Owner, count int, next func(i int) *corev1.Pod) error {
	for done, batch := 0, 1; done < count; batch *= 2 {
		batch = min(batch, count-done)
		var requests component.Group
		requests.SetLimit(parallel)
		var terminating atomic.Bool
		for i := range batch {
			requests.Go(func() error {
				err := p.create(ctx, o, next(done+i))
				if apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause) {
					terminating.Store(true)
					return nil
				}
				return err
			})
		}
		if err := requests.Wait(); err != nil || terminating.Load() {
			return err
		}
		done += batch
	}
	return nil
}

func (p *Pods) create(ctx context.Context, o Owner, desired *corev1.Pod) error {
	expected := change{pod: desired.Name}
	p.expected.expect(o.GetUID(), expected, time.Now())
	_, err := p.Client.CoreV1().Pods(desired.Namespace).Create(ctx, desired, metav1.CreateOptions{})
	if err == nil {
		p.Recorder.Eventf(o, corev1.EventTypeNormal, "SuccessfulCreate", "Created pod: %v", desired.Name)
		return nil
	}
	if rejected(err) {
		p.expected.met(o.GetUID(), expected)
	}
	if ctx.Err() == nil && !apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause) {
		p.Recorder.Eventf(o, corev1.EventTypeWarning, "FailedCreate", "Error creating: %v", err)
	}
	return err
}

// Delete deletes pods of o.
func (p *Pods) Delete(ctx context.Context, o Owner, victims []*corev1.Pod) error {
	var requests component.Group
	requests.SetLimit(parallel)
	errs := make([]error, len(victims))
	for i, victim := range victims {
		requests.Go(func() error {
			errs[i] = p.delete(ctx, o, victim)
			return nil
		})
	}
	panicked := requests.Wait()
	return errors.Join(append(errs, panicked)...)
}

func (p *Pods) delete(ctx context.Context, o Owner, victim *corev1.Pod) error {
	expected := change{pod: victim.Name, removal: true}
	p.expected.expect(o.GetUID(), expected, time.Now())
	err := p.Client.CoreV1().Pods(victim.Namespace).Delete(ctx, victim.Name, metav1.DeleteOptions{
		Preconditions: &metav1.Preconditions{UID: &victim.UID},
	})
	if err == nil {
		p.Recorder.Eventf(o, corev1.EventTypeNormal, "SuccessfulDelete", "Deleted pod: %v", victim.Name)
		return nil
	}
	if apierrors.IsNotFound(err) {
		p.expected.met(o.GetUID(), expected)
		return nil
	}
	if rejected(err) {
		p.expected.met(o.GetUID(), expected)
	}
	p.Recorder.Eventf(o, corev1.EventTypeWarning, "FailedDelete", "Error deleting: %v", err)
	return fmt.Errorf("delete pod %s: %w", victim.Name, err)
}

// rejected reports whether a failed write certainly had no effect. AlreadyExists does not qualify:
// client-go repeats some failed requests, and the first attempt may have created the pod.
func rejected(err error) bool {
	var status apierrors.APIStatus
	return errors.As(err, &status) && status.Status().Code < http.StatusInternalServerError && !apierrors.IsAlreadyExists(err)
}
