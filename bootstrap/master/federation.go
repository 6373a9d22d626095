package master

import (
	"context"
	"net"
	"net/http"
	"strconv"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/addons/federation"
	"github.com/xebec-io/xebec/internal/apis/federationapi"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/kube/onmasters"
)

// federationParts returns the hub's controller and relay, and the agent. Each acts as the service
// account that its pod would have, so that the same bindings and policies apply.
func (m *master) federationParts() []component.Component {
	const namespace = federationapi.Namespace
	part := func(deployment string, run func(federation.Master, context.Context) error) component.Component {
		name := federationapi.ComponentPrefix + strings.TrimPrefix(deployment, "xebec-")
		return m.addonPart(name, onmasters.Workload{Resource: "deployments", Namespace: namespace, Name: deployment}, func(ctx context.Context) error {
			config := m.api.as("system:serviceaccount:"+namespace+":"+deployment, "system:serviceaccounts", "system:serviceaccounts:"+namespace)
			config.ContentConfig = rest.ContentConfig{} // as in a pod
			return run(federation.Master{
				Cluster: federation.Cluster{API: config}, Name: m.Name, Address: strings.TrimPrefix(m.url(m.APIPort), "https://"),
				Candidates: m, Others: m.otherAPIs, Logger: m.Logger.With("component", name),
			}, ctx)
		})
	}
	relay := func(f federation.Master, ctx context.Context) error {
		return m.serveLocally(relayWorkload, func(listener net.Listener) error { return f.RunRelay(ctx, listener) })
	}
	return []component.Component{part("hub", federation.Master.RunHub), part(relayWorkload.Name, relay), part("agent", federation.Master.RunAgent)}
}

// otherAPIs takes the masters from the Service kubernetes, which also works with an external store.
func (m *master) otherAPIs(ctx context.Context) (addresses []string, _ http.RoundTripper, _ error) {
	k, err := m.api.own()
	if err != nil {
		return nil, nil, err
	}
	slice, err := k.DiscoveryV1().EndpointSlices(metav1.NamespaceDefault).Get(ctx, "kubernetes", metav1.GetOptions{ResourceVersion: "0"})
	if err != nil {
		return nil, nil, err
	}
	for _, e := range slice.Endpoints {
		if e.Addresses[0] != m.Address.String() {
			addresses = append(addresses, net.JoinHostPort(e.Addresses[0], strconv.Itoa(int(m.APIPort))))
		}
	}
	config, err := m.peerAPITLS()
	if err != nil {
		return nil, nil, err
	}
	return addresses, peerTransport(config), nil
}
