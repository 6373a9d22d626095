package master

import (
	"context"

	"k8s.io/client-go/dynamic"

	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/kube/onmasters"
)

// addonPart returns the component that does an add-on's privileged work. Every master runs it, so
// work that must be done once needs an election.
func (m *master) addonPart(name string, of onmasters.Workload, work func(context.Context) error) component.Component {
	run := func(ctx context.Context) error {
		client, err := dynamic.NewForConfig(m.api.as("system:apiserver", authn.Masters))
		if err != nil {
			return err
		}
		return of.Run(ctx, client, work)
	}
	return component.Component{Name: name, Advisory: true, Run: m.api.withdrawal.whileInService(run, 0), StopTimeout: leaseReleaseTimeout}
}
