// Package conformance runs what others wrote against a cluster of ours: Kubernetes' conformance tests, its controller manager
// and scheduler, and helm. `make conformance` builds them from the module in the folder peer, and runs the tests, which have
// the build tag conformance.
//
// A cluster is the program's master and three hollow nodes: our kubelet on a container runtime that runs nothing. Tests that need
// containers get the cluster of `xebec up`. All of it lives in namespaces of the kernel that have no route out, and ends with them.
package conformance
