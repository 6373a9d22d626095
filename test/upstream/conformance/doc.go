// Package conformance runs outside software against a Xebec cluster: Kubernetes' conformance tests,
// its controller manager and scheduler, and helm. `make upstream-conformance` builds them from the module in
// peer/ and runs the tests, which have the build tag conformance.
//
// A cluster is one master and three hollow nodes, which are Xebec's kubelet on a fake container
// runtime. Tests that need containers use a cluster of `xebec up`. Everything runs in network
// namespaces without a route out.
package conformance
