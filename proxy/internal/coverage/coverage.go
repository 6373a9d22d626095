// Package coverage records what acts on each field of a Service and of its EndpointSlices.
//
// A test walks the Go types, so a field that a new Kubernetes version adds cannot be ignored
// unnoticed. The table in docs/reference/fields.md is generated from the same rows.
// No field is refused.
package coverage

//go:generate go test -run TestDocs -rewrite-docs

import (
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
)

// row covers some fields of one type.
type row struct {
	fields string // JSON names, separated by spaces
	// elsewhere names what reads the fields instead of the proxy. If it is empty, the proxy carries
	// them out, and a struct needs rows of its own.
	elsewhere string
}

var table = []struct {
	example any
	rows    []row
}{
	{corev1.ServiceSpec{}, []row{
		{fields: "type ports clusterIP clusterIPs externalIPs sessionAffinity sessionAffinityConfig"},
		{fields: "externalTrafficPolicy internalTrafficPolicy healthCheckNodePort loadBalancerSourceRanges"},
		{"selector publishNotReadyAddresses", "the EndpointSlice controller"},
		{"trafficDistribution", "the EndpointSlice controller, which turns it into hints"},
		{"ipFamilies ipFamilyPolicy allocateLoadBalancerNodePorts", "the API server, when it allocates addresses and ports"},
		{"loadBalancerIP loadBalancerClass", "the load balancer controller"},
		{"externalName", "DNS"},
	}},
	{corev1.ServicePort{}, []row{
		{fields: "name protocol port nodePort"},
		{"targetPort", "the EndpointSlice controller"},
		{"appProtocol", "proxies that read the traffic, such as an ingress"},
	}},
	{corev1.SessionAffinityConfig{}, []row{{fields: "clientIP"}}},
	{corev1.ClientIPConfig{}, []row{{fields: "timeoutSeconds"}}},
	{corev1.LoadBalancerIngress{}, []row{
		{fields: "ip ipMode ports"},
		{"hostname", "clients"},
	}},
	{corev1.PortStatus{}, []row{
		{fields: "port protocol"},
		{"error", "users"},
	}},
	{discoveryv1.Endpoint{}, []row{
		{fields: "addresses conditions nodeName hints"},
		{"hostname", "DNS"},
		{"targetRef zone deprecatedTopology", "the EndpointSlice controller, and users"},
	}},
	{discoveryv1.EndpointConditions{}, []row{{fields: "ready serving terminating"}}},
	{discoveryv1.EndpointHints{}, []row{{fields: "forZones forNodes"}}},
	{discoveryv1.ForZone{}, []row{{fields: "name"}}},
	{discoveryv1.ForNode{}, []row{{fields: "name"}}},
}
