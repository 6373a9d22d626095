package rest

import (
	"context"
	"errors"
	"net/http"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/apiserver/cache"
	"github.com/xebec-io/xebec/apiserver/codec"
)

// componentStatuses serves `kubectl get componentstatuses`. The store is healthy if it responds.
// The controller manager and the scheduler are healthy if a master holds their lease.
func (c *call) componentStatuses() error {
	_, selected, err := c.listOptions()
	if err != nil {
		return err
	}
	p := &page{}
	for _, name := range []string{"controller-manager", "etcd-0", "scheduler"} {
		if c.Name != "" && c.Name != name {
			continue
		}
		health := corev1.ComponentCondition{Type: corev1.ComponentHealthy, Status: corev1.ConditionTrue, Message: "ok"}
		if err := c.probe(name); err != nil {
			health.Status, health.Message = corev1.ConditionFalse, err.Error()
		}
		status := &corev1.ComponentStatus{ObjectMeta: metav1.ObjectMeta{Name: name}, Conditions: []corev1.ComponentCondition{health}}
		value, err := codec.Store(c.resource, status)
		if err != nil {
			return err
		}
		o := cache.NewObject(c.resource, "/"+name, 0, value, nil)
		if c.Name != "" {
			return c.object(http.StatusOK, o)
		}
		if ok, err := selected.has(o); err != nil {
			return err
		} else if ok {
			p.objects = append(p.objects, o)
		}
	}
	if c.Name != "" {
		return apierrors.NewNotFound(corev1.Resource("componentstatus"), c.Name)
	}
	return c.page(p)
}

// probeTimeout limits the wait for the store, per component.
const probeTimeout = 2 * time.Second

// probe returns an error if a component is unhealthy.
func (c *call) probe(component string) error {
	ctx, cancel := context.WithTimeout(c.context(), probeTimeout)
	defer cancel()
	if component == "etcd-0" {
		return c.api.Cache.Sync(ctx)
	}
	o, err := c.api.Writer.Get(ctx, c.api.Table.View().Named(coordinationv1.Resource("leases")), metav1.NamespaceSystem, "kube-"+component)
	if err != nil {
		return err
	}
	obj, err := o.Decoded()
	if err != nil {
		return err
	}
	lease := obj.(*coordinationv1.Lease).Spec
	term := time.Duration(ptr.Deref(lease.LeaseDurationSeconds, 0)) * time.Second
	if ptr.Deref(lease.HolderIdentity, "") == "" || lease.RenewTime == nil || time.Since(lease.RenewTime.Time) > term {
		return errors.New("nobody holds its lease")
	}
	return nil
}
