package hollow

import (
	"context"
	"sync"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
)

// followNetwork opens the watches of a node's proxy, routes, policies and announcer.
// TestHollowNodesWatchLikeRealOnes compares them with those of a real node.
func (n *node) followNetwork(ctx context.Context) {
	const leases, discovery, networking = "/apis/coordination.k8s.io/v1/namespaces/", "/apis/discovery.k8s.io/v1/", "/apis/networking.k8s.io/v1/"
	for _, t := range []target{
		{path: "/api/v1/nodes", fields: "metadata.name=" + n.name},
		{path: "/api/v1/pods", fields: "spec.nodeName=" + n.name},
		{as: proxy, path: "/api/v1/nodes"},
		{as: proxy, path: "/api/v1/nodes", fields: "metadata.name=" + n.name},
		{as: proxy, path: "/api/v1/services"},
		{as: proxy, path: discovery + "endpointslices"},
		{as: proxy, path: discovery + "namespaces/default/endpointslices", labels: "kubernetes.io/service-name=kubernetes"},
		{as: proxy, path: leases + "kube-system/leases", labels: "network.xebec.io/router"},
		{as: proxy, path: leases + "xebec-federation/leases", fields: "metadata.name=remote-ranges"},
		{as: proxy, path: networking + "ipaddresses", labels: "ipaddress.kubernetes.io/managed-by=load-balancer.xebec.io"},
	} {
		n.follow(ctx, t, nil)
	}
	enforce := sync.OnceFunc(func() {
		n.follow(ctx, target{as: proxy, path: "/api/v1/pods"}, nil)
		n.follow(ctx, target{as: proxy, path: "/api/v1/namespaces"}, nil)
	})
	n.follow(ctx, target{as: proxy, path: networking + "networkpolicies"}, func(event watch.EventType, _ runtime.Object) error {
		if event == watch.Added {
			enforce()
		}
		return nil
	})
}
