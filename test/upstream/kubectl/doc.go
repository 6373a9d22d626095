// Package kubectl runs Kubernetes' own tests of kubectl (test/cmd in the module k8s.io/kubernetes)
// against a Xebec master, once with a stock kubectl and once with `xebec kubectl`.
//
// A test function that fails is an error unless it also fails against kube-apiserver and
// kube-controller-manager in the same environment. `make upstream-kubectl` runs it.
package kubectl
