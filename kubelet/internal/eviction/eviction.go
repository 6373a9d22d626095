// Package eviction keeps a node from running out of memory, disk space, inodes or process IDs.
//
// [WatchNode] compares what is available with the [Thresholds]. Below one, it sets a condition in
// [Pressure], frees what the node itself can spare, and then evicts one pod at a time until enough
// is available. [WatchPods] evicts the pods that exceed storage limits of their own. All thresholds
// are hard: an evicted pod gets no grace period to speak of.
package eviction

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	summary "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/kubelet/internal/qos"
	"github.com/xebec-io/xebec/kubelet/internal/stats"
)

const (
	// nodeInterval is shorter than upstream's ten seconds, because a check reads only a few counters.
	nodeInterval = 2 * time.Second
	podInterval  = 10 * time.Second
)

// Node is the state of the node's resources.
type Node struct {
	Observations []Observation
	SharedDisk   bool // the kubelet and the runtime use the same file system
}

// Eviction is the decision to evict a pod.
type Eviction struct {
	Pod     *corev1.Pod
	Signal  Signal
	Message string
}

// Config connects eviction to the kubelet.
type Config struct {
	Thresholds Thresholds
	Pressure   *Pressure

	// Observe measures the node. With an error it still returns the signals that it could measure.
	Observe func(context.Context) (Node, error)
	// Pods returns the pods that are running or about to.
	Pods func() []*corev1.Pod
	// Measure has the contract of [stats.Collector.Pods].
	Measure func(ctx context.Context, pods []*corev1.Pod, disk bool) ([]stats.Pod, error)
	// Claims measures the mounted claims on the kubelet's file system, by pod.
	Claims func(context.Context) map[types.UID][]summary.VolumeStats
	// FreeDisk removes exited containers and unused images.
	FreeDisk func(context.Context) error
	// Evict stops a pod. It returns when the pod's resources are free, or after a timeout.
	Evict func(context.Context, Eviction)
	// Changed is called when a pressure condition has changed.
	Changed func()

	Logger *slog.Logger
}

// WatchNode relieves pressure on the node until ctx is done.
func WatchNode(ctx context.Context, c Config) error {
	var reported string // The same error is logged only once in a row.
	for {
		err := c.relieve(ctx)
		if err != nil && err.Error() != reported && ctx.Err() == nil {
			c.Logger.Warn("eviction check failed", "err", err)
		}
		reported = fmt.Sprint(err)
		delay := nodeInterval
		if err != nil {
			delay = podInterval
		}
		if !wait.For(ctx, delay) {
			return nil
		}
	}
}

// relieve checks the node once, and evicts at most one pod, or the pods of one claim.
func (c Config) relieve(ctx context.Context) error {
	node, err := c.Observe(ctx)
	crossed := c.Thresholds.crossed(node.Observations)
	if c.Pressure.update(crossed, time.Now()) {
		c.Logger.Warn("node pressure changed", "conditions", c.Pressure.Conditions())
		c.Changed()
	}
	if len(crossed) > 0 && isDisk(crossed[0].Signal) {
		if err := c.FreeDisk(ctx); err != nil && ctx.Err() == nil {
			c.Logger.Warn("freeing disk space failed", "err", err)
		}
		node, err = c.Observe(ctx)
		crossed = c.Thresholds.crossed(node.Observations)
	}
	if cause, floor := c.Pressure.diskCause(); cause != "" {
		crossed = slices.DeleteFunc(crossed, func(o Observation) bool { return node.holdsClaims(o.Signal) && o.Available > floor })
	}
	if len(crossed) == 0 {
		return err
	}
	o := crossed[0]
	pods, err := c.Measure(ctx, c.Pods(), isDisk(o.Signal))
	if err != nil {
		return err
	}
	pods = rank(o.Signal, pods, node.SharedDisk)
	if len(pods) == 0 {
		return fmt.Errorf("%s is below its threshold, and no pod is left to evict", o.Signal)
	}
	var claims map[types.UID][]summary.VolumeStats
	if node.holdsClaims(o.Signal) {
		claims = c.Claims(ctx)
	}
	// Measuring takes time, in which the pod that was at fault may have ended.
	now, err := c.Observe(ctx)
	if !slices.ContainsFunc(c.Thresholds.crossed(now.Observations), func(n Observation) bool { return n.Signal == o.Signal }) {
		return err
	}
	if c.stopOverrun(ctx, o, claims, pods, node.SharedDisk) {
		return nil
	}
	used, requested := usage(o.Signal, &pods[0], node.SharedDisk)
	c.Evict(ctx, Eviction{Pod: pods[0].Object, Signal: o.Signal, Message: fmt.Sprintf(
		"The node was low on resource: %s. Threshold quantity: %s, available: %s. The pod was using %s, request is %s. ",
		signals[o.Signal].resource, bytes(c.Thresholds.of(o.Signal, o.Capacity)), bytes(o.Available), bytes(used), bytes(requested))})
	return nil
}

func isDisk(s Signal) bool { return signals[s].condition == corev1.NodeDiskPressure }

// WatchPods enforces ephemeral-storage limits and the sizes of emptyDir volumes until ctx is done.
func WatchPods(ctx context.Context, c Config) error {
	for wait.For(ctx, podInterval) {
		limited := slices.DeleteFunc(c.Pods(), func(p *corev1.Pod) bool { return qos.Critical(p) || !hasStorageLimit(p) })
		// One at a time, so that a pod with very many files cannot use up the time for the others.
		for _, pod := range limited {
			measured, err := c.Measure(ctx, []*corev1.Pod{pod}, true)
			if err != nil && ctx.Err() == nil {
				c.Logger.Warn("measuring a pod's storage failed", "pod", pod.Namespace+"/"+pod.Name, "err", err)
			}
			for i := range measured {
				if message := overLimit(&measured[i]); message != "" {
					c.Evict(ctx, Eviction{Pod: pod, Signal: OwnLimit, Message: message})
				}
			}
		}
	}
	return nil
}

// Amounts returns the threshold of each signal as a quantity, for the node's capacities.
func (t Thresholds) Amounts(node Node) map[string]string {
	amounts := map[string]string{}
	for _, o := range slices.Backward(node.Observations) {
		if o.Capacity > 0 {
			amounts[string(o.Signal)] = bytes(t.of(o.Signal, o.Capacity)).String()
		}
	}
	return amounts
}
