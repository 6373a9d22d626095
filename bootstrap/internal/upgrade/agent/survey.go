package agent

import (
	"context"
	"errors"
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/bootstrap/internal/upgrade/format"
	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/internal/kube/condition"
	"github.com/xebec-io/xebec/internal/release"
)

// SurveyCluster lists the masters and nodes.
func SurveyCluster(ctx context.Context, k kubernetes.Interface) (*Cluster, error) {
	masters, err := clusterapi.Masters(ctx, k)
	if err != nil && !errors.Is(err, clusterapi.ErrUnsupported) {
		return nil, fmt.Errorf("list the masters: %w", err)
	}
	c := ClusterOf(masters)
	nodes, err := k.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, fmt.Errorf("list the nodes: %w", err)
	}
	for _, n := range nodes.Items {
		ready := condition.NodeReady(&n)
		c.Nodes = append(c.Nodes, Member{Name: n.Name, Build: release.OfKubelet(n.Status.NodeInfo.KubeletVersion), Ready: ready})
	}
	return c, nil
}

// ClusterOf returns a Cluster without its nodes.
func ClusterOf(masters []clusterapi.Master) *Cluster {
	c := &Cluster{Format: format.First}
	for _, m := range masters {
		member := Member{Name: m.Name}
		if r := m.Report; r != nil {
			member.Build, member.Ready, member.Leader = r.Build, r.NotReady == "", m.ID != 0 && r.Leader == m.ID
			c.Format = max(c.Format, r.Format)
		}
		c.Masters = append(c.Masters, member)
	}
	return c
}
