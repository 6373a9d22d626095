//go:build linux && !client

package agent

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/bootstrap/internal/addon"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/apis/addresspool"
	"github.com/xebec-io/xebec/internal/kube/condition"
)

// clusterSettings returns the values that the add-ons' manifests need.
func (s *server) clusterSettings() (phase.Cluster, error) {
	r, err := host.ReadRecord(dir)
	if err != nil {
		return phase.Cluster{}, err
	}
	c := phase.Cluster{
		PodRanges: r.PodRanges, ServiceRanges: r.ServiceRanges, Domain: r.ClusterDomain,
		LoadBalancerAddresses: s.Pool, WithoutProxy: s.WithoutProxy, Hardened: s.Hardened,
	}
	return c, nil
}

func (s *server) describeAddons(ctx context.Context, cluster *access.Cluster, c *Cluster) error {
	settings, err := s.clusterSettings()
	if err != nil {
		return err
	}
	c.Missing, c.Unwanted = nil, nil
	for _, a := range addon.For(settings) {
		state, err := addon.Inspect(ctx, cluster.REST, settings, a)
		switch disabled := slices.Contains(s.Disabled, a.Name); {
		case err != nil:
			return err
		case disabled && state.Removable:
			c.Unwanted = append(c.Unwanted, a.Name)
			if err := addon.CheckRemovable(ctx, cluster.Client, a); err != nil {
				c.Obstacle = err.Error()
			}
		case !disabled && !state.Complete:
			c.Missing = append(c.Missing, a.Name)
		}
	}
	pool, err := cluster.Client.CoreV1().ConfigMaps(metav1.NamespaceSystem).Get(ctx, addresspool.ConfigMap, metav1.GetOptions{})
	if err == nil {
		c.Pool = pool.Data[addresspool.AddressesKey]
	} else if !apierrors.IsNotFound(err) {
		return err
	}
	return nil
}

func (s *server) addons(ctx context.Context) error {
	settings, err := s.clusterSettings()
	if err != nil {
		return err
	}
	if err := addon.CheckPool(s.Pool, s.Disabled, append(settings.PodRanges.All(), settings.ServiceRanges.All()...)...); err != nil {
		return err
	}
	var (
		cluster *access.Cluster
		state   Cluster
		nodes   *corev1.NodeList
	)
	err = withCluster(ctx, func(ctx context.Context, c *access.Cluster) (err error) {
		cluster = c
		if nodes, err = c.Client.CoreV1().Nodes().List(ctx, metav1.ListOptions{}); err != nil {
			return err
		}
		return s.describeAddons(ctx, c, &state)
	})
	if err != nil {
		return err
	}
	var phases []phase.Phase
	var enabled []addon.Addon
	for _, a := range addon.For(settings) {
		if slices.Contains(state.Unwanted, a.Name) {
			phases = append(phases, phase.Phase{Name: "remove " + a.Name, Run: func(ctx context.Context) error {
				return withCluster(ctx, func(ctx context.Context, c *access.Cluster) error { return addon.Remove(ctx, c.REST, settings, a) })
			}})
		} else if !slices.Contains(s.Disabled, a.Name) {
			enabled = append(enabled, a)
		}
	}
	if len(state.Missing) > 0 || s.Pool != "" && s.Pool != state.Pool {
		phases = append(phases, phase.Phase{Name: "start the add-ons", Run: func(ctx context.Context) error {
			return addon.Install(ctx, cluster.REST, settings, usableNodes(nodes.Items), enabled...)
		}})
	}
	return phase.Run(ctx, s.progress, phases)
}

// usableNodes counts the nodes that can run any pod. The not-ready taint of a node that has just
// joined may outlast its Ready condition for a moment.
func usableNodes(nodes []corev1.Node) (count int) {
	for _, n := range nodes {
		ready := condition.NodeReady(&n)
		if ready && !slices.ContainsFunc(n.Spec.Taints, func(t corev1.Taint) bool { return t.Key != corev1.TaintNodeNotReady }) {
			count++
		}
	}
	return count
}
