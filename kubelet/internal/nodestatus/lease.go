package nodestatus

import (
	"context"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/wait"
)

const (
	leaseDuration = 40 * time.Second
	leaseRenewal  = leaseDuration / 4
)

// keepLease renews the node's Lease, the heartbeat that the node lifecycle controller watches.
func (n *Node) keepLease(ctx context.Context) error {
	var lease *coordinationv1.Lease
	backoff := wait.Backoff{First: firstRetry, Max: leaseRenewal / 2}
	for {
		var err error
		lease, err = n.renewLease(ctx, lease)
		delay := leaseRenewal
		if err != nil && ctx.Err() == nil {
			lease = nil // Fetch it again. On error, client-go returns an empty object, not nil.
			delay = backoff.Next()
			n.Logger.Warn("node lease renewal failed", "err", err)
		} else {
			backoff.Reset()
		}
		if !wait.For(ctx, delay) {
			return nil
		}
	}
}

func (n *Node) renewLease(ctx context.Context, last *coordinationv1.Lease) (*coordinationv1.Lease, error) {
	ctx, cancel := context.WithTimeout(ctx, leaseRenewal)
	defer cancel()
	leases := n.Client.CoordinationV1().Leases(corev1.NamespaceNodeLease)
	now := metav1.NowMicro()
	if last == nil {
		var err error
		last, err = leases.Get(ctx, n.Name, metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			return n.createLease(ctx, now)
		}
		if err != nil {
			return nil, err
		}
	}
	lease := last.DeepCopy()
	seconds := int32(leaseDuration / time.Second)
	lease.Spec.HolderIdentity, lease.Spec.LeaseDurationSeconds, lease.Spec.RenewTime = &n.Name, &seconds, &now
	return leases.Update(ctx, lease, metav1.UpdateOptions{})
}

// createLease creates the Lease with an owner reference to the Node, so that it is garbage
// collected when the Node is deleted.
func (n *Node) createLease(ctx context.Context, now metav1.MicroTime) (*coordinationv1.Lease, error) {
	object, err := n.Client.CoreV1().Nodes().Get(ctx, n.Name, metav1.GetOptions{})
	if err != nil {
		return nil, err
	}
	seconds := int32(leaseDuration / time.Second)
	return n.Client.CoordinationV1().Leases(corev1.NamespaceNodeLease).Create(ctx, &coordinationv1.Lease{
		ObjectMeta: metav1.ObjectMeta{
			Name: n.Name, Namespace: corev1.NamespaceNodeLease,
			OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "Node", Name: object.Name, UID: object.UID}},
		},
		Spec: coordinationv1.LeaseSpec{HolderIdentity: &n.Name, LeaseDurationSeconds: &seconds, RenewTime: &now},
	}, metav1.CreateOptions{})
}
