package podgc

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/component"
)

const (
	interval = 20 * time.Second
	// quarantine is how long a node must be missing to count as deleted. It may register again.
	quarantine = 40 * time.Second
	// keep is how many terminated pods are kept.
	keep = 12500
	// workers is how many pods are removed at a time.
	workers = 16
)

// Controller has no queue: it checks all pods at a fixed interval.
type Controller struct {
	reconcile.Config
	pods    corelisters.PodLister
	nodes   corelisters.NodeLister
	synced  []cache.InformerSynced
	missing map[string]time.Time // since when, by node
}

// New registers the controller with the informers.
func New(cfg reconcile.Config) (*Controller, error) {
	core := cfg.Informers.Core().V1()
	return &Controller{
		Config:  cfg,
		pods:    core.Pods().Lister(),
		nodes:   core.Nodes().Lister(),
		synced:  []cache.InformerSynced{core.Pods().Informer().HasSynced, core.Nodes().Informer().HasSynced},
		missing: map[string]time.Time{},
	}, nil
}

// Run works until ctx ends.
func (c *Controller) Run(ctx context.Context) error {
	if !cache.WaitForCacheSync(ctx.Done(), c.synced...) {
		return nil
	}
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		if err := c.collect(ctx); err != nil && ctx.Err() == nil {
			c.Logger.Warn("pod garbage collection failed, will retry", "err", err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// collect does one round. A pod or node that fails does not hold up the others.
func (c *Controller) collect(ctx context.Context) error {
	pods, err := c.pods.List(labels.Everything())
	if err != nil {
		return err
	}
	nodes, err := c.nodeStates(ctx, pods, time.Now())
	var removing component.Group
	removing.SetLimit(workers)
	for _, g := range choose(pods, nodes, keep) {
		if ctx.Err() != nil {
			break
		}
		removing.Go(func() error { return c.remove(ctx, g, nodes[g.pod.Spec.NodeName]) })
	}
	return errors.Join(err, removing.Wait())
}

// nodeStates returns the states of the pods' nodes. Any state but inService leads to forced
// deletions, so it is confirmed with the server.
func (c *Controller) nodeStates(ctx context.Context, pods []*corev1.Pod, now time.Time) (states map[string]nodeState, err error) {
	states = map[string]nodeState{}
	missing := map[string]time.Time{}
	for _, p := range pods {
		name := p.Spec.NodeName
		if _, seen := states[name]; seen || name == "" {
			continue
		}
		states[name] = inService
		cached, notCached := c.nodes.Get(name)
		if notCached != nil {
			missing[name] = cmp.Or(c.missing[name], now)
			if now.Sub(missing[name]) < quarantine {
				continue
			}
		} else if stateOf(cached) == inService {
			continue
		}
		switch live, failed := c.Client.CoreV1().Nodes().Get(ctx, name, metav1.GetOptions{}); {
		case failed == nil:
			states[name] = stateOf(live)
		case !apierrors.IsNotFound(failed):
			err = fmt.Errorf("get node %s: %w", name, failed)
		case notCached != nil:
			states[name] = deleted
		}
	}
	c.missing = missing
	return states, err
}

func (c *Controller) remove(ctx context.Context, g garbage, node nodeState) error {
	api := c.Client.CoreV1().Pods(g.pod.Namespace)
	if g.lost {
		status := map[string]any{"phase": corev1.PodFailed}
		if node == deleted {
			status["conditions"] = []corev1.PodCondition{{
				Type: corev1.DisruptionTarget, Status: corev1.ConditionTrue, Reason: "DeletionByPodGC", Message: "PodGC: node no longer exists",
				ObservedGeneration: g.pod.Generation, LastTransitionTime: metav1.Now(),
			}}
		}
		// The resourceVersion keeps a pod that has succeeded meanwhile from being marked as failed.
		patch, err := json.Marshal(map[string]any{
			"metadata": map[string]any{"uid": g.pod.UID, "resourceVersion": g.pod.ResourceVersion}, "status": status,
		})
		if err != nil {
			return err
		}
		if _, err := api.Patch(ctx, g.pod.Name, types.StrategicMergePatchType, patch, metav1.PatchOptions{}, "status"); err != nil && !apierrors.IsNotFound(err) {
			return fmt.Errorf("mark pod %s/%s as failed: %w", g.pod.Namespace, g.pod.Name, err)
		}
	}
	err := api.Delete(ctx, g.pod.Name, metav1.DeleteOptions{GracePeriodSeconds: ptr.To[int64](0), Preconditions: &metav1.Preconditions{UID: &g.pod.UID}})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("remove pod %s/%s: %w", g.pod.Namespace, g.pod.Name, err)
	}
	c.Logger.Info("pod garbage collector removed a pod", "pod", cache.MetaObjectToName(g.pod), "node", g.pod.Spec.NodeName)
	return nil
}
