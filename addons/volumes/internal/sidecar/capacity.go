package sidecar

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	storageinformers "k8s.io/client-go/informers/storage/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/addons/volumes/internal/driver"
	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/kube/informer"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

// capacityInterval is how often the free space is measured without a cause.
const capacityInterval = 10 * time.Second

// capacityReporter keeps one CSIStorageCapacity for each class of the driver on this node. The
// scheduler sends a pod with a new claim only to a node that has room for it.
type capacityReporter struct {
	*sidecar
	loop              *reconcile.Loop[struct{}]
	classes, reported cache.SharedIndexInformer
}

func newCapacityReporter(s *sidecar, cfg reconcile.Config) (*capacityReporter, error) {
	r := &capacityReporter{
		sidecar: s,
		classes: storageinformers.NewStorageClassInformer(s.watches.k, 0, nil),
		reported: storageinformers.NewFilteredCSIStorageCapacityInformer(s.watches.k, s.Namespace, 0, nil, func(o *metav1.ListOptions) {
			o.LabelSelector = driver.TopologyKey + "=" + s.Node
		}),
	}
	r.loop = reconcile.NewLoop(cfg, "capacity", 1, r.sync)
	return r, errors.Join(
		reconcile.Watch(r.loop, r.classes, func(_, _ *storagev1.StorageClass) { r.refresh() }),
		reconcile.Watch(r.loop, r.reported, func(_, _ *storagev1.CSIStorageCapacity) { r.refresh() }),
	)
}

func (r *capacityReporter) run(ctx context.Context) error {
	var informers sync.WaitGroup
	defer informers.Wait()
	informers.Go(func() { r.classes.RunWithContext(ctx) })
	informers.Go(func() { r.reported.RunWithContext(ctx) })
	return r.loop.Run(ctx)
}

func (r *capacityReporter) refresh() { r.loop.Add(struct{}{}) }

func (r *capacityReporter) sync(ctx context.Context, key struct{}) error {
	r.loop.AddAfter(key, capacityInterval)
	stale := map[string]*storagev1.CSIStorageCapacity{}
	for _, c := range informer.List[storagev1.CSIStorageCapacity](r.reported) {
		stale[c.Name] = c
	}
	var errs []error
	for _, class := range informer.List[storagev1.StorageClass](r.classes) {
		if class.Provisioner == driver.Name {
			name := volumeid.CapacityName(r.Node, class.Name)
			errs = append(errs, r.report(ctx, name, class, stale[name]))
			delete(stale, name)
		}
	}
	for name, c := range stale {
		errs = append(errs, ignoreNotFound(r.k.StorageV1().CSIStorageCapacities(r.Namespace).Delete(ctx, name, *metav1.NewPreconditionDeleteOptions(string(c.UID)))))
	}
	return errors.Join(errs...)
}

func (r *capacityReporter) report(ctx context.Context, name string, class *storagev1.StorageClass, old *storagev1.CSIStorageCapacity) error {
	response, err := r.Driver.GetCapacity(ctx, &csi.GetCapacityRequest{Parameters: class.Parameters})
	if err != nil {
		return err
	}
	free := response.AvailableCapacity &^ (1<<20 - 1)
	capacities := r.k.StorageV1().CSIStorageCapacities(r.Namespace)
	if old != nil {
		// Logs change the free space all the time, and each write wakes the scheduler.
		if before := bytesOf(cmp.Or(old.Capacity, &resource.Quantity{})); max(before-free, free-before) <= free/100 {
			return nil
		}
		old = old.DeepCopy()
		old.Capacity = resource.NewQuantity(free, resource.BinarySI)
		_, err := capacities.Update(ctx, old, metav1.UpdateOptions{})
		return err
	}
	node, err := r.k.CoreV1().Nodes().Get(ctx, r.Node, metav1.GetOptions{})
	if err != nil {
		return err
	}
	here := map[string]string{driver.TopologyKey: r.Node}
	_, err = capacities.Create(ctx, &storagev1.CSIStorageCapacity{
		ObjectMeta: metav1.ObjectMeta{
			Name: name, Labels: here, OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "Node", Name: node.Name, UID: node.UID}},
		},
		NodeTopology: &metav1.LabelSelector{MatchLabels: here}, StorageClassName: class.Name, Capacity: resource.NewQuantity(free, resource.BinarySI),
	}, metav1.CreateOptions{})
	if apierrors.IsAlreadyExists(err) {
		return reconcile.ErrStale
	}
	return err
}
