package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/controllers/reconcile"
	api "github.com/xebec-io/xebec/internal/apis/federationapi"
	"github.com/xebec-io/xebec/internal/kube/informer"
)

const (
	workers = 4
	// repairInterval slows the fight with a controller in the member that keeps changing an object.
	repairInterval = 2 * time.Second
	// recheckInterval is for objects that the agent refuses to touch, and therefore does not watch.
	recheckInterval = 15 * time.Second
	maxMessage      = 2000
	objectIndex     = "object"
)

// works is the control loop of one session. Its keys are the names of Works.
type works struct {
	*agent
	key    []byte
	loop   *reconcile.Loop[string]
	cache  cache.Indexer
	placed *objects
	memory sync.Map // memo by the Work's UID
}

// memo is what a session remembers of a Work. The cache shows the agent's own reports only later.
type memo struct {
	status   api.WorkStatus
	repaired time.Time
}

func (a *agent) runWorks(ctx context.Context, key []byte) error {
	source := a.federation.Works(a.namespace).Informer()
	w := &works{agent: a, key: key, cache: source.GetIndexer()}
	w.loop = reconcile.NewLoop(reconcile.Config{Logger: a.log, Lifetime: ctx}, "work", workers, w.reconcile)
	w.placed = &objects{client: a.objects, key: key, lifetime: ctx, informers: map[kind]cache.SharedIndexInformer{}, changed: func(key string) {
		for _, work := range informer.ByIndex[api.Work](w.cache, objectIndex, key) {
			w.loop.Add(work.Name)
		}
	}}
	err := errors.Join(
		source.SetTransform(informer.Trim),
		informer.AddIndex(source, objectIndex, func(work *api.Work) []string {
			return []string{kindOf(&work.Spec).key(work.Spec.Object.Namespace, work.Spec.Name)}
		}),
		reconcile.Watch(w.loop, source, func(old, new *api.Work) {
			if new == nil { // which says nothing about the object
				w.memory.Delete(old.UID)
			} else if old == nil || old.Generation != new.Generation {
				w.loop.Add(new.Name)
			}
		}),
	)
	if err != nil {
		return err
	}
	defer w.placed.running.Wait()
	w.placed.running.Go(func() { source.RunWithContext(ctx) })
	return w.loop.Run(ctx)
}

func (w *works) reconcile(ctx context.Context, name string) error {
	item, found, _ := w.cache.GetByKey(w.namespace + "/" + name)
	if !found {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	work := item.(*api.Work)
	m := memo{status: work.Status}
	if remembered, ok := w.memory.Load(work.UID); ok {
		m = remembered.(memo)
	}
	status, err := w.carryOut(ctx, work, &m)
	if apierrors.IsConflict(err) {
		return err
	}
	if err != nil {
		status = m.status
		status.State, status.Message = api.Failed, fmt.Sprintf("%.*s", maxMessage, err)
	}
	status.Revision = work.Spec.Revision
	if !reflect.DeepEqual(status, m.status) {
		if failed := w.send(ctx, work, status); failed != nil {
			return errors.Join(err, failed)
		}
		m.status = status
	}
	w.memory.Store(work.UID, m)
	return err
}

func (w *works) carryOut(ctx context.Context, work *api.Work, m *memo) (status api.WorkStatus, err error) {
	spec := &work.Spec
	var wanted *manifest
	if !spec.Delete {
		if wanted, err = openManifest(spec, w.key); err != nil {
			return status, err
		}
	}
	// The cache is good for doing nothing, and for a write with a precondition.
	o := w.placed.cached(spec)
	next := decide(spec, m.status, o)
	if o == nil || next != report && next != apply {
		if o, err = w.get(ctx, spec); err != nil {
			return status, err
		}
		next = decide(spec, m.status, o)
	}
	fingerprint := m.status.Fingerprint
	switch next {
	case remove:
		return api.WorkStatus{State: api.Deleted}, w.delete(ctx, spec, o)
	case confirmDeleted:
		return api.WorkStatus{State: api.Deleted}, nil
	case refuseForeign:
		w.loop.AddAfter(work.Name, recheckInterval)
		return api.WorkStatus{State: api.Exists, Message: "the member has an object of its own with this name: delete it there, or set takeOver: true in the Placement"}, nil
	case awaitDeletion:
		return status, errors.New("the object is being deleted in the member, and is created again when it is gone")
	case repair:
		if left := repairInterval - time.Since(m.repaired); left > 0 {
			w.loop.AddAfter(work.Name, left)
			break
		}
		m.repaired = time.Now()
		fallthrough
	case apply:
		if o == nil && hasRun(spec, m.status) {
			return m.status, nil
		}
		if o, err = w.apply(ctx, spec, wanted, o); err != nil {
			return status, err
		}
		fingerprint = o.fingerprint
	}
	status = api.WorkStatus{State: api.Applied, Found: o.revision, UID: o.UID, Fingerprint: fingerprint, Generation: o.Generation, Object: o.status}
	if o.replicas != nil {
		status.Replicas = *o.replicas
	}
	if next == refuseDiverged {
		status.Equal = wanted != nil && wanted.digest == o.digest
		status.State, status.Message = api.Diverged, "the member has a revision that this hub does not know, as after a restore, and keeps it: "+
			"apply the same content on the hub, or overwrite it with `xebec federation resume`"
	}
	return status, w.placed.watch(kindOf(spec))
}

func (w *works) client(spec *api.WorkSpec) dynamic.ResourceInterface {
	return w.objects.Resource(kindOf(spec).GroupVersionResource).Namespace(spec.Object.Namespace)
}

// get reads an object from the member's API server. It returns nil if there is none.
func (w *works) get(ctx context.Context, spec *api.WorkSpec) (*object, error) {
	u, err := w.client(spec).Get(ctx, spec.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return w.placed.reduce(kindOf(spec), u), nil
}

func (w *works) delete(ctx context.Context, spec *api.WorkSpec, o *object) error {
	err := w.client(spec).Delete(ctx, spec.Name, metav1.DeleteOptions{
		Preconditions:     &metav1.Preconditions{UID: &o.UID, ResourceVersion: &o.ResourceVersion},
		PropagationPolicy: new(metav1.DeletePropagationBackground),
	})
	if err != nil && !apierrors.IsNotFound(err) {
		return err
	}
	w.log.Info("deleted an object, as the hub asked", "object", spec.Object.String())
	return nil
}

func (w *works) send(ctx context.Context, work *api.Work, status api.WorkStatus) error {
	patch, err := json.Marshal([]map[string]any{
		{"op": "test", "path": "/metadata/uid", "value": work.UID},
		{"op": "add", "path": "/status", "value": status},
	})
	if err == nil {
		_, err = w.federation.Works(w.namespace).Patch(ctx, work.Name, types.JSONPatchType, patch, metav1.PatchOptions{}, "status")
	}
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("report to the hub: %w", err)
	}
	return nil
}
