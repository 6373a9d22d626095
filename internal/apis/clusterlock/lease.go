package clusterlock

import (
	"context"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/utils/ptr"
)

const (
	// leaseName is shared with the releases in which only upgrades take the lock.
	leaseName = "xebec-upgrade"
	// Duration is how long the lock outlives a holder that has stopped renewing it.
	Duration = 30 * time.Second
)

// Rival is another holder of the lock.
type Rival struct {
	Holder  string    `json:"holder"`
	Renewed time.Time `json:"renewed"`
	// Postdated means that Renewed is in the future, so the lock will not expire soon.
	Postdated bool `json:"postdated,omitempty"`
}

// Take takes or renews the lock, unless a rival has it.
func Take(ctx context.Context, k kubernetes.Interface, holder string) (*Rival, error) {
	leases := k.CoordinationV1().Leases(metav1.NamespaceSystem)
	// A dry run reads the master's clock. That of a workstation may be minutes off.
	probe, err := leases.Create(ctx, &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{GenerateName: leaseName}}, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
	if err != nil {
		return nil, err
	}
	now := probe.CreationTimestamp.Time
	spec := coordinationv1.LeaseSpec{HolderIdentity: &holder, RenewTime: &metav1.MicroTime{Time: now}, LeaseDurationSeconds: new(int32(Duration.Seconds()))}
	lease, err := leases.Get(ctx, leaseName, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		_, err = leases.Create(ctx, &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Name: leaseName}, Spec: spec}, metav1.CreateOptions{})
		return nil, err
	} else if err != nil {
		return nil, err
	}
	other, renewed := ptr.Deref(lease.Spec.HolderIdentity, ""), ptr.Deref(lease.Spec.RenewTime, metav1.MicroTime{}).Time
	if other != holder && now.Sub(renewed) < Duration {
		return &Rival{Holder: other, Renewed: renewed, Postdated: renewed.Sub(now) > Duration}, nil
	}
	lease.Spec = spec
	_, err = leases.Update(ctx, lease, metav1.UpdateOptions{})
	return nil, err
}

// Release frees the lock if holder has it.
func Release(ctx context.Context, k kubernetes.Interface, holder string) error {
	leases := k.CoordinationV1().Leases(metav1.NamespaceSystem)
	lease, err := leases.Get(ctx, leaseName, metav1.GetOptions{})
	if err == nil && ptr.Deref(lease.Spec.HolderIdentity, "") == holder {
		err = leases.Delete(ctx, leaseName, *metav1.NewRVDeletionPrecondition(lease.ResourceVersion))
	}
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}
