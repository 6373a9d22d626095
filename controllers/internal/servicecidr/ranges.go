package servicecidr

import (
	"context"
	"fmt"
	"net/netip"

	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	networkinglisters "k8s.io/client-go/listers/networking/v1"

	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/dualstack"
)

// defaultName is the ServiceCIDR that the API server keeps.
const defaultName = "kubernetes"

// Ranges reports in the status of each ServiceCIDR whether Services can be allocated its addresses.
type Ranges struct {
	*reconcile.Loop[string]
	cfg           reconcile.Config
	serviceRanges dualstack.Ranges
	cidrs         networkinglisters.ServiceCIDRLister
}

// NewRanges returns the controller for a cluster whose Services get addresses from serviceRanges.
func NewRanges(cfg reconcile.Config, serviceRanges dualstack.Ranges) (*Ranges, error) {
	cidrs := cfg.Informers.Networking().V1().ServiceCIDRs()
	c := &Ranges{cfg: cfg, serviceRanges: serviceRanges, cidrs: cidrs.Lister()}
	c.Loop = reconcile.NewLoop(cfg, "servicecidr", 1, c.sync)
	return c, reconcile.Watch(c.Loop, cidrs.Informer(), func(_, new *networkingv1.ServiceCIDR) {
		if new != nil && new.Name != defaultName {
			c.Add(new.Name)
		}
	})
}

func (c *Ranges) sync(ctx context.Context, name string) error {
	cidr, err := c.cidrs.Get(name)
	if err != nil {
		return nil // deleted
	}
	cidr = cidr.DeepCopy()
	if !meta.SetStatusCondition(&cidr.Status.Conditions, c.readiness(cidr)) {
		return nil
	}
	_, err = c.cfg.Client.NetworkingV1().ServiceCIDRs().UpdateStatus(ctx, cidr, metav1.UpdateOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("update status: %w", err)
	}
	return nil
}

func (c *Ranges) readiness(cidr *networkingv1.ServiceCIDR) metav1.Condition {
	for _, text := range cidr.Spec.CIDRs {
		if p, err := netip.ParsePrefix(text); err != nil || !c.serviceRanges.Covers(p) {
			return metav1.Condition{
				Type: networkingv1.ServiceCIDRConditionReady, Status: metav1.ConditionFalse, Reason: "OutsideServiceRange",
				Message: fmt.Sprintf("%s adds no addresses: Services get theirs only from --service-cluster-ip-range, %s", text, c.serviceRanges),
			}
		}
	}
	return metav1.Condition{
		Type: networkingv1.ServiceCIDRConditionReady, Status: metav1.ConditionTrue, Reason: "InsideServiceRange",
		Message: "Services can have these addresses",
	}
}
