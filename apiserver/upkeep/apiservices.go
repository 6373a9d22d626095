package upkeep

import (
	"context"

	"golang.org/x/sync/errgroup"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	apiregistrationv1 "k8s.io/kube-aggregator/pkg/apis/apiregistration/v1"
)

// ensureAPIServices creates a local APIService for each built-in group version, for clients that
// list them to see what is available. This server does not depend on them.
func (c *Controller) ensureAPIServices(ctx context.Context) error {
	resource := c.resource(apiregistrationv1.GroupName, "apiservices")
	if resource == nil {
		return nil
	}
	services := map[string]apiregistrationv1.APIServiceSpec{}
	for _, r := range c.Resources {
		if r.Group != resource.Group {
			services[r.Version+"."+r.Group] = apiregistrationv1.APIServiceSpec{Group: r.Group, Version: r.Version, GroupPriorityMinimum: 17000, VersionPriority: 15}
		}
	}
	// Concurrent writes are batched into one or two in the store.
	g, ctx := errgroup.WithContext(ctx)
	for name, spec := range services {
		meta := metav1.ObjectMeta{Name: name, Labels: map[string]string{"kube-aggregator.kubernetes.io/automanaged": "onstart"}}
		g.Go(func() error {
			return c.ensure(ctx, resource, &apiregistrationv1.APIService{ObjectMeta: meta, Spec: spec})
		})
	}
	return g.Wait()
}
