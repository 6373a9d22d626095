package csi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/kube/informer"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	// annotationNodeID holds a JSON object with each driver's ID of the node.
	annotationNodeID = "csi.volume.kubernetes.io/nodeid"

	resync     = 5 * time.Minute // A node may not watch its CSINode.
	firstRetry = 100 * time.Millisecond
	maxRetry   = 30 * time.Second
)

// Sync makes Run compare the API objects with the drivers. Call it when the Node has changed.
func (d *Drivers) Sync() {
	select {
	case d.changed <- struct{}{}:
	default:
	}
}

// Run keeps the node's CSINode, topology labels and node ID annotation up to date until ctx ends.
func (d *Drivers) Run(ctx context.Context) error {
	_, err := informer.Watch(ctx, d.factory.Storage().V1().CSIDrivers().Informer(), func(_, _ *storagev1.CSIDriver) { d.cfg.Changed() })
	if err != nil {
		return fmt.Errorf("watch CSI drivers: %w", err)
	}
	defer informer.Start(ctx, d.factory)()
	var limits component.Group
	known := map[*driver]bool{}
	graceEnds := time.Now().Add(d.cfg.StartupGrace)
	defer time.AfterFunc(d.cfg.StartupGrace, d.Sync).Stop()
	registered := map[string]bool{} // at any time since the start
	sync := func(ctx context.Context) error {
		d.mu.Lock()
		d.list = slices.DeleteFunc(d.list, func(x *driver) bool { return x.registration.Err() != nil && ctx.Err() == nil })
		want := wanted{infos: map[string]*spec.NodeGetInfoResponse{}}
		for _, x := range d.list {
			want.infos[x.name], registered[x.name] = x.info, true
			if !known[x] {
				known[x] = true
				limits.Go(func() error { d.keepLimit(ctx, x); return nil })
			}
		}
		maps.DeleteFunc(known, func(x *driver, _ bool) bool { return !slices.Contains(d.list, x) })
		d.mu.Unlock()

		starting := time.Now().Before(graceEnds)
		want.expected = func(name string) bool { return starting && !registered[name] }
		return d.publish(ctx, want)
	}
	component.Loop{
		Name: "CSI drivers", Logger: d.cfg.Logger, Advisory: true, Sync: sync, Changed: d.changed, Resync: resync,
		Backoff: wait.Backoff{First: firstRetry, Max: maxRetry},
	}.Run(ctx)
	return limits.Wait()
}

// wanted is what the API objects should say.
type wanted struct {
	infos map[string]*spec.NodeGetInfoResponse // by driver
	// expected reports whether a driver that is not registered should stay published for now.
	expected func(name string) bool
}

func (d *Drivers) publish(ctx context.Context, want wanted) error {
	node := d.cfg.Node()
	if node.UID == "" {
		return nil // Sync is called when the node is registered.
	}
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	// Labels come first, because provisioners read them once the CSINode lists the keys. Each driver
	// has its own request, so that a forbidden label affects no other.
	var errs []error
	for name, info := range want.infos {
		if err := d.label(ctx, node, info); err != nil {
			errs = append(errs, fmt.Errorf("set the topology labels of driver %s: %w", name, err))
			delete(want.infos, name)
		}
	}
	return errors.Join(append(errs, d.annotate(ctx, node, want), d.writeCSINode(ctx, node, want))...)
}

func checkTopology(node *corev1.Node, info *spec.NodeGetInfoResponse) error {
	for key, value := range info.GetAccessibleTopology().GetSegments() {
		if old, ok := node.Labels[key]; ok && old != value {
			return fmt.Errorf("the driver reports the topology %s=%s, but the node's label is %q: remove the label if it is wrong", key, value, old)
		}
	}
	return nil
}

// label adds a driver's topology to the node. The labels stay when the driver leaves, because
// volumes refer to them.
func (d *Drivers) label(ctx context.Context, node *corev1.Node, info *spec.NodeGetInfoResponse) error {
	if err := checkTopology(node, info); err != nil {
		return err
	}
	segments := info.GetAccessibleTopology().GetSegments()
	for key := range segments {
		if _, ok := node.Labels[key]; !ok {
			return d.patchNode(ctx, node, "labels", segments)
		}
	}
	return nil
}

func (d *Drivers) annotate(ctx context.Context, node *corev1.Node, want wanted) error {
	old, ids := node.Annotations[annotationNodeID], map[string]string{}
	if json.Unmarshal([]byte(old), &ids) != nil || ids == nil {
		ids = map[string]string{}
	}
	maps.DeleteFunc(ids, func(name, _ string) bool { return !want.expected(name) })
	for name, info := range want.infos {
		ids[name] = info.NodeId
	}
	text, err := json.Marshal(ids)
	if err != nil || string(text) == old || len(ids) == 0 && old == "" {
		return err
	}
	var value any // null removes the annotation
	if len(ids) > 0 {
		value = string(text)
	}
	return d.patchNode(ctx, node, "annotations", map[string]any{annotationNodeID: value})
}

func (d *Drivers) patchNode(ctx context.Context, node *corev1.Node, field string, values any) error {
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{field: values}})
	if err == nil {
		_, err = d.cfg.Client.CoreV1().Nodes().Patch(ctx, node.Name, types.MergePatchType, patch, metav1.PatchOptions{})
	}
	return err
}

func (d *Drivers) writeCSINode(ctx context.Context, node *corev1.Node, want wanted) error {
	client := d.cfg.Client.StorageV1().CSINodes()
	object, err := client.Get(ctx, node.Name, metav1.GetOptions{})
	missing := apierrors.IsNotFound(err)
	if err == nil && !slices.ContainsFunc(object.OwnerReferences, func(o metav1.OwnerReference) bool { return o.UID == node.UID }) {
		// It belongs to an earlier Node of this name, and the garbage collector is about to delete it.
		err = client.Delete(ctx, node.Name, metav1.DeleteOptions{Preconditions: &metav1.Preconditions{UID: &object.UID}})
		missing = err == nil || apierrors.IsNotFound(err)
	}
	if missing {
		_, err = client.Create(ctx, &storagev1.CSINode{
			ObjectMeta: metav1.ObjectMeta{
				Name: node.Name, OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "Node", Name: node.Name, UID: node.UID}},
			},
			Spec: storagev1.CSINodeSpec{Drivers: want.entries(nil)},
		}, metav1.CreateOptions{})
		return err
	}
	// An entry that must be replaced takes two updates.
	for range 2 {
		if err != nil {
			break
		}
		entries := want.entries(object.Spec.Drivers)
		if equality.Semantic.DeepEqual(entries, object.Spec.Drivers) {
			break
		}
		object.Spec.Drivers = entries
		object, err = client.Update(ctx, object, metav1.UpdateOptions{})
	}
	return err
}

// entries returns the next list of drivers for the CSINode. The node ID and the topology keys of an
// entry are immutable, so it leaves out a driver for which those differ from the old entry.
func (w wanted) entries(old []storagev1.CSINodeDriver) []storagev1.CSINodeDriver {
	list := slices.DeleteFunc(append([]storagev1.CSINodeDriver{}, old...), func(e storagev1.CSINodeDriver) bool { return !w.expected(e.Name) })
	for _, name := range slices.Sorted(maps.Keys(w.infos)) {
		info := w.infos[name]
		entry := storagev1.CSINodeDriver{
			Name: name, NodeID: info.NodeId, TopologyKeys: slices.Sorted(maps.Keys(info.GetAccessibleTopology().GetSegments())),
		}
		if info.MaxVolumesPerNode > 0 {
			entry.Allocatable = &storagev1.VolumeNodeResources{Count: new(int32(min(info.MaxVolumesPerNode, math.MaxInt32)))}
		}
		if !slices.ContainsFunc(old, func(e storagev1.CSINodeDriver) bool {
			return e.Name == name && (e.NodeID != entry.NodeID || !slices.Equal(e.TopologyKeys, entry.TopologyKeys))
		}) {
			list = append(list, entry)
		}
	}
	return list
}
