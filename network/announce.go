//go:build linux && !client

package network

import (
	"context"
	"encoding/json"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

const requestTimeout = 10 * time.Second

// announce tells the other hosts this one's mode and WireGuard key, until ctx ends. It compares with
// the cached object, so it writes only after a change and restores what somebody has removed.
func (r *router) announce(ctx context.Context, hosts *hostWatch) error {
	check := time.NewTicker(checkInterval)
	defer check.Stop()
	write := r.announceRouter
	if r.isNode {
		write = r.announceNode
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-r.synced:
		case <-check.C:
		}
		if s := r.state.Load(); s != nil {
			request, cancel := context.WithTimeout(ctx, requestTimeout)
			if err := write(request, hosts, s.self); err != nil && !apierrors.IsConflict(err) && ctx.Err() == nil {
				r.Logger.Warn("announcing the host's network mode failed; retrying", "err", err)
			}
			cancel()
		}
	}
}

func (r *router) announceNode(ctx context.Context, hosts *hostWatch, self host) error {
	n := hosts.node(r.NodeName)
	if n == nil || n.Annotations[modeAnnotation] == string(self.mode) && n.Annotations[keyAnnotation] == self.key {
		return nil
	}
	annotations := map[string]any{modeAnnotation: self.mode, keyAnnotation: nil}
	if self.key != "" {
		annotations[keyAnnotation] = self.key
	}
	return r.annotate(ctx, annotations)
}

// annotate sets annotations of the Node, and removes those whose value is nil.
func (r *router) annotate(ctx context.Context, annotations map[string]any) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"annotations": annotations}})
	if err == nil {
		_, err = r.Self.CoreV1().Nodes().Patch(ctx, r.NodeName, types.MergePatchType, patch, metav1.PatchOptions{})
	}
	return err
}

func (r *router) announceRouter(ctx context.Context, hosts *hostWatch, self host) error {
	lease := &coordinationv1.Lease{
		ObjectMeta: metav1.ObjectMeta{
			Name: "xebec-router-" + r.NodeName, Labels: map[string]string{routerLabel: ""},
			Annotations: map[string]string{addressAnnotation: self.addresses.String(), keyAnnotation: self.key},
		},
		Spec: coordinationv1.LeaseSpec{RenewTime: new(metav1.NowMicro())},
	}
	leases := r.Self.CoordinationV1().Leases(metav1.NamespaceSystem)
	object, exists, err := hosts.routers.GetStore().GetByKey(metav1.NamespaceSystem + "/" + lease.Name)
	if err != nil {
		return err
	}
	if !exists {
		if _, err = leases.Create(ctx, lease, metav1.CreateOptions{}); apierrors.IsAlreadyExists(err) {
			return nil // The cache is behind.
		}
		return err
	}
	old := object.(*coordinationv1.Lease)
	fresh := old.Spec.RenewTime != nil && time.Since(old.Spec.RenewTime.Time) < routerLifetime/6
	if fresh && old.Annotations[addressAnnotation] == self.addresses.String() && old.Annotations[keyAnnotation] == self.key {
		return nil
	}
	lease.ResourceVersion = old.ResourceVersion
	_, err = leases.Update(ctx, lease, metav1.UpdateOptions{})
	return err
}
