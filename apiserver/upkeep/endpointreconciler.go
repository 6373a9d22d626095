package upkeep

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/registry"
)

const (
	renewEvery    = 5 * time.Second
	leaseDuration = 3 * renewEvery // a master that does not renew for this long is considered gone
	leaseName     = "apiserver-"   // followed by the address

	renewAloneEvery = time.Minute // Only other masters read the lease, and each renewal is a sync.
)

// seenLease records when a master's lease last changed, by this master's clock, so that clock skew
// does not matter.
type seenLease struct {
	revision kv.Revision
	at       time.Time
}

// reconcileEndpoints renews this master's lease and sets the endpoints of the Service "kubernetes"
// to all live masters.
func (c *Controller) reconcileEndpoints(ctx context.Context) error {
	if !c.Address.IsValid() {
		return nil
	}
	if !c.alone() || time.Since(c.renewed) >= renewAloneEvery {
		if err := c.renew(ctx); err != nil {
			return fmt.Errorf("renew the master's lease: %w", err)
		}
		c.renewed = time.Now()
	}
	return c.publish(ctx, append(c.others(time.Now()), c.Address))
}

// alone reports whether this master's lease is the only one. A master that joins counts it as fresh
// when it first sees it, and this one has resumed its renewals before that runs out.
func (c *Controller) alone() bool {
	kind := c.Cache.Kind(c.resource("coordination.k8s.io", "leases"))
	all := objectsBelow(kind, kind.Key(metav1.NamespaceSystem, leaseName))
	return len(all) == 1 && all[0].Key == kind.Key(metav1.NamespaceSystem, leaseOf(c.Address))
}

func (c *Controller) renew(ctx context.Context) error {
	resource := c.resource("coordination.k8s.io", "leases")
	holder, seconds, now := c.Address.String(), int32(leaseDuration/time.Second), metav1.NowMicro()
	lease := &coordinationv1.Lease{
		ObjectMeta: metav1.ObjectMeta{Name: leaseOf(c.Address), Namespace: metav1.NamespaceSystem, Labels: map[string]string{"apiserver.kubernetes.io/identity": "xebec"}},
		Spec:       coordinationv1.LeaseSpec{HolderIdentity: &holder, LeaseDurationSeconds: &seconds, RenewTime: &now},
	}
	return c.put(ctx, resource, lease)
}

// leaseOf returns the name of a master's lease.
func leaseOf(master netip.AddrPort) string {
	return leaseName + strings.NewReplacer(":", "-", "[", "", "]", "").Replace(master.String())
}

// others returns the addresses of the other masters whose leases have not expired.
func (c *Controller) others(now time.Time) []netip.AddrPort {
	kind := c.Cache.Kind(c.resource("coordination.k8s.io", "leases"))
	var found []netip.AddrPort
	seen := map[string]seenLease{}
	for _, o := range objectsBelow(kind, kind.Key(metav1.NamespaceSystem, leaseName)) {
		obj, err := o.Decoded()
		if err != nil {
			continue
		}
		last, known := c.masters[o.Key]
		if !known || last.revision != o.Revision {
			last = seenLease{revision: o.Revision, at: now}
		}
		seen[o.Key] = last
		lease := obj.(*coordinationv1.Lease)
		if lease.Spec.HolderIdentity == nil || now.Sub(last.at) > leaseDuration {
			continue
		}
		if address, err := netip.ParseAddrPort(*lease.Spec.HolderIdentity); err == nil && address != c.Address {
			found = append(found, address)
		}
	}
	c.masters = seen
	return found
}

// withdraw deletes this master's lease and removes it from the endpoints at once.
func (c *Controller) withdraw() {
	if !c.Address.IsValid() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	resource := c.resource("coordination.k8s.io", "leases")
	_, _, err := c.Writer.Delete(ctx, c.target(resource, metav1.NamespaceSystem, leaseOf(c.Address)), &metav1.DeleteOptions{})
	if others := c.others(time.Now()); err == nil && len(others) > 0 {
		err = c.publish(ctx, others)
	}
	if err != nil && !apierrors.IsNotFound(err) {
		c.Logger.Info("endpoint reconciler failed to remove this master, which stays listed until its lease expires", "err", err)
	}
}

// put creates or updates an object. It writes nothing if the object is already up to date.
func (c *Controller) put(ctx context.Context, resource *registry.Resource, obj registry.Object) error {
	if err := c.ensure(ctx, resource, obj.DeepCopyObject().(registry.Object)); err != nil {
		return err
	}
	if resource.Default != nil {
		resource.Default(obj)
	}
	_, _, err := c.Writer.Update(ctx, c.target(resource, obj.GetNamespace(), obj.GetName()), func(old registry.Object) (registry.Object, error) {
		wanted := obj.DeepCopyObject().(registry.Object)
		if old != nil {
			wanted.SetResourceVersion(old.GetResourceVersion())
		}
		return wanted, nil
	})
	return err
}
