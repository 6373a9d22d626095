package upkeep

import (
	"context"

	"golang.org/x/sync/errgroup"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	apiregistrationv1 "k8s.io/kube-aggregator/pkg/apis/apiregistration/v1"
)

// makeAPIServices makes one for each built-in group and version, for those who look there to see what is available. Nothing here depends on them.
func (u *Upkeep) makeAPIServices(ctx context.Context) error {
	row := u.row(apiregistrationv1.GroupName, "apiservices")
	if row == nil {
		return nil
	}
	services := map[string]apiregistrationv1.APIServiceSpec{}
	for _, r := range u.Resources {
		if r.Group != row.Group {
			services[r.Version+"."+r.Group] = apiregistrationv1.APIServiceSpec{Group: r.Group, Version: r.Version, GroupPriorityMinimum: 17000, VersionPriority: 15}
		}
	}
	g, ctx := errgroup.WithContext(ctx) // together they cost the store one write or two
	for name, spec := range services {
		meta := metav1.ObjectMeta{Name: name, Labels: map[string]string{"kube-aggregator.kubernetes.io/automanaged": "onstart"}}
		g.Go(func() error { return u.ensure(ctx, row, &apiregistrationv1.APIService{ObjectMeta: meta, Spec: spec}) })
	}
	return g.Wait()
}
