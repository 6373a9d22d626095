package master

import (
	"context"
	"strings"

	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/addons/federation"
	"github.com/xebec-io/xebec/internal/apis/federationapi"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/kube/onmasters"
)

// federationParts returns the hub's controller and the agent. Each acts as the service account that
// its pod would have, so that the same bindings and policies apply.
func (m *master) federationParts() []component.Component {
	const namespace = federationapi.Namespace
	part := func(deployment string, run func(federation.Master, context.Context) error) component.Component {
		name := federationapi.ComponentPrefix + deployment
		return m.addonPart(name, onmasters.Workload{Resource: "deployments", Namespace: namespace, Name: deployment}, func(ctx context.Context) error {
			config := m.api.as("system:serviceaccount:"+namespace+":"+deployment, "system:serviceaccounts", "system:serviceaccounts:"+namespace)
			config.ContentConfig = rest.ContentConfig{} // as in a pod
			return run(federation.Master{
				Cluster: federation.Cluster{API: config}, Name: m.Name, Address: strings.TrimPrefix(m.url(m.APIPort), "https://"),
				Candidates: m, Logger: m.Logger.With("component", name),
			}, ctx)
		})
	}
	return []component.Component{part("hub", federation.Master.RunHub), part("agent", federation.Master.RunAgent)}
}
