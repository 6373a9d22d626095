package churn

import (
	"path/filepath"
	"sync/atomic"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/linux/machine"
	"github.com/xebec-io/xebec/internal/oci/ociimage"
	"github.com/xebec-io/xebec/internal/testing/buildtest"
	"github.com/xebec-io/xebec/test/internal/uptest"
)

const (
	nodeName = "node-1"
	appImage = "xebec.test/app:1"
)

// node is the only node of a cluster.
type node struct {
	*uptest.Cluster
	machine machine.Machine
	pods    atomic.Int32 // how many were created
}

// start returns a node without pods that has the app's image.
func start(t *testing.T) *node {
	n := &node{Cluster: uptest.Start(t, "--masters=1", "--nodes=1", "--disable=volumes,snapshots,resource-metrics,metrics,logs")}
	n.machine = n.Machine(nodeName)
	n.must(n.API.AppsV1().Deployments(metav1.NamespaceSystem).DeleteCollection(t.Context(), metav1.DeleteOptions{}, metav1.ListOptions{}))
	n.Kubectl("create", "configmap", "source", "--from-literal=key=value")
	n.Kubectl("create", "secret", "generic", "source", "--from-literal=key=value")

	app := ociimage.Image{Names: []string{appImage}, Program: buildtest.Program(t, ".", "app", "../node/app"), Path: "/app"}
	n.must(ociimage.Install(t.Context(), n.data("containerd/containerd.sock"), app))
	return n
}

// data returns a path in the node's data directory.
func (n *node) data(path string) string { return filepath.Join(n.Dir, nodeName, "data", path) }

func (n *node) must(err error) {
	n.Helper()
	if err != nil {
		n.Fatal(err)
	}
}
