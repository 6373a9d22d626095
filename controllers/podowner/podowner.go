// Package podowner provides pod control and expectations for workload controllers. [Pods] adopts,
// creates and deletes the pods of one kind of workload, and tracks each write until the informer
// cache reflects it.
//
// A controller must call Settled before it counts pods. While that returns false, the cache does
// not yet show the controller's own writes.
package podowner

import (
	"context"
	"errors"
	"fmt"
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

// Owner is a workload.
type Owner interface {
	runtime.Object
	metav1.Object
}

// Pods are those that the workloads of one kind own.
type Pods struct {
	reconcile.Config
	kind     schema.GroupVersionKind
	informer cache.SharedIndexInformer
	expected *expectations

	// MayAdopt tells whether a pod that belongs to nobody and matches the selector can be one of o's. Nil: always.
	MayAdopt func(o Owner, orphan *corev1.Pod) bool
}

// New returns the pods of the workloads of a kind. Nothing happens until Watch.
func New(cfg reconcile.Config, kind schema.GroupVersionKind) *Pods {
	return &Pods{Config: cfg, kind: kind, informer: cfg.Informers.Core().V1().Pods().Informer(), expected: newExpectations()}
}

// Watch wakes the owner of each pod that changes, and the one that it had before. A pod without an owner wakes all that adopters names.
func (p *Pods) Watch(loop *reconcile.Loop[cache.ObjectName], adopters func(*corev1.Pod) []cache.ObjectName) error {
	wake := func(pod *corev1.Pod) {
		ref := metav1.GetControllerOfNoCopy(pod)
		switch {
		case ref == nil:
			for _, name := range adopters(pod) {
				loop.Add(name)
			}
		case ref.Kind == p.kind.Kind:
			loop.Add(cache.NewObjectName(pod.Namespace, ref.Name))
		}
	}
	return reconcile.Watch(loop, p.informer, func(old, new *corev1.Pod) {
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
				wake(old) // it lost the pod
			}
		}
		wake(current)
	})
}

// WatchOwners wakes loop for each change of a workload of type T.
func WatchOwners[T any, P interface {
	*T
	Owner
}](p *Pods, loop *reconcile.Loop[cache.ObjectName], source cache.SharedInformer) error {
	return reconcile.Watch(loop, source, func(old, new *T) {
		if old != nil && (new == nil || P(old).GetUID() != P(new).GetUID()) {
			p.expected.forget(P(old).GetUID())
		}
		if new == nil {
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

// Names adapts what a lister says about a pod (GetPodReplicaSets) to what Watch asks. An error means that nobody wants the pod.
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

// Settled reports whether the cache shows all that was done for an owner. It is asked before the pods are read: what becomes settled afterwards
// is then in the cache that is looked at.
func (p *Pods) Settled(owner types.UID) bool { return p.expected.settled(owner, time.Now()) }

// Owned returns the pods that an owner has, without claiming any. They are shared: copy before changing.
func (p *Pods) Owned(owner types.UID) []*corev1.Pod { return pod.Owned(p.informer.GetIndexer(), owner) }

// Claim returns the pods that o controls, after it adopted those that match selector and belong to nobody, and released those that stopped matching.
// live asks the server for the owner.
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

// FromTemplate makes a pod for o. The name is chosen here and not by the server, so that it can be expected before it exists.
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

// Create creates count pods, the i-th as next(i) makes it. It starts slowly: one pod, then twice as many each time. When all would fail for one reason (a
// quota, say), few requests find out.
func (p *Pods) Create(ctx context.Context, o Owner, count int, next func(i int) *corev1.Pod) error {
	for done, batch := 0, 1; done < count; batch *= 2 {
		batch = min(batch, count-done)
		var requests component.Group
		requests.SetLimit(parallel)
		var ending atomic.Bool
		for i := range batch {
			requests.Go(func() error {
				err := p.create(ctx, o, next(done+i))
				if apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause) {
					ending.Store(true)
					return nil
				}
				return err
			})
		}
		if err := requests.Wait(); err != nil || ending.Load() {
			return err
		}
		done += batch
	}
	return nil
}

func (p *Pods) create(ctx context.Context, o Owner, wished *corev1.Pod) error {
	expected := change{pod: wished.Name}
	p.expected.expect(o.GetUID(), expected, time.Now())
	_, err := p.Client.CoreV1().Pods(wished.Namespace).Create(ctx, wished, metav1.CreateOptions{})
	switch {
	case err == nil:
		p.Recorder.Eventf(o, corev1.EventTypeNormal, "SuccessfulCreate", "Created pod: %v", wished.Name)
		return nil
	case apierrors.IsTimeout(err) || apierrors.IsServerTimeout(err) || ctx.Err() != nil:
		return err // it may exist: go on expecting it
	}
	p.expected.met(o.GetUID(), expected)
	if !apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause) {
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
	p.expected.met(o.GetUID(), expected)
	if apierrors.IsNotFound(err) {
		return nil
	}
	p.Recorder.Eventf(o, corev1.EventTypeWarning, "FailedDelete", "Error deleting: %v", err)
	return fmt.Errorf("delete pod %s: %w", victim.Name, err)
}
