package api

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/bench"
)

// failover kills the master that runs the controllers.
func failover(ctx context.Context, c *cluster) (bench.Sample, error) {
	leader, err := c.leadingMaster(ctx)
	if err != nil {
		return bench.Sample{}, err
	}
	c.servers.KillPrefix(c.places[leader].name)
	return c.withoutMaster(ctx, leader, "after-kill")
}

// silentFailover freezes that master, so that it neither responds nor refuses connections. It returns
// when the master is ready again.
func silentFailover(ctx context.Context, c *cluster) (bench.Sample, error) {
	leader, err := c.leadingMaster(ctx)
	if err == nil {
		err = c.servers.Signal(c.places[leader].name, syscall.SIGSTOP)
	}
	if err != nil {
		return bench.Sample{}, err
	}
	sample, err := c.withoutMaster(ctx, leader, "after-silence")
	return sample, errors.Join(err, c.servers.Signal(c.places[leader].name, syscall.SIGCONT), c.awaitAll(ctx, c.admins, request{path: "/readyz"}))
}

// withoutMaster measures the time until a new Deployment has its pod bound, through the other
// masters. It fails unless that pod then runs and no node is tainted. The start is not timed, because
// it depends on whether the pod's node has used the lost master.
func (c *cluster) withoutMaster(ctx context.Context, lost int, deployment string) (bench.Sample, error) {
	defer func(all []*client) { c.admins = all }(c.admins)
	c.admins = slices.Delete(slices.Clone(c.admins), lost, lost+1)
	sample, err := c.timed(1, func() error {
		// Until the store has a leader again, the outcome of a write is unknown.
		if err := c.awaitAll(ctx, c.admins, request{path: corePath + "/serviceaccounts/default"}); err != nil {
			return err
		}
		if err := c.admins[0].do(ctx, createDeployment(deployment, 1)); err != nil {
			return err
		}
		return c.poll(ctx, func() (bool, error) {
			var first corev1.PodList // The name sorts before those of the other Deployments.
			err := c.admins[0].do(ctx, request{path: podsPath + "?limit=2", into: &first})
			return slices.ContainsFunc(first.Items, func(p corev1.Pod) bool { return p.Labels["app"] == deployment && p.Spec.NodeName != "" }), err
		})
	})
	if err == nil {
		err = c.awaitRollout(ctx, deployment)
	}
	if err != nil {
		return sample, err
	}
	usable, err := c.usableNodes(ctx)
	if err == nil && usable < c.nodes {
		err = fmt.Errorf("%d nodes are tainted after the failover", c.nodes-usable)
	}
	return sample, err
}

// leadingMaster returns the index of the master whose controllers hold the Lease.
func (c *cluster) leadingMaster(ctx context.Context) (int, error) {
	var lease coordinationv1.Lease
	if err := c.admins[0].do(ctx, request{path: "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/kube-controller-manager", into: &lease}); err != nil {
		return 0, err
	}
	for i, p := range c.places {
		// kube-controller-manager's identity does not tell its master, but its log does.
		logged := strings.Contains(strings.ToLower(c.servers.Output(p.name+"-controllers")), "successfully acquired lease")
		if holder := lease.Spec.HolderIdentity; logged || holder != nil && *holder == p.name {
			return i, nil
		}
	}
	return 0, errors.New("no master runs the controllers")
}
