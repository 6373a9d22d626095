// Package proxy implements Services and pod host ports on a node, like kube-proxy. It watches the
// API, computes the forwarding table with package rules, and has a [Backend] program it into the
// kernel. No traffic passes through this process, so traffic keeps flowing when it stops.
package proxy

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/informer"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/proxy/rules"
)

const (
	// gather is the delay for batching changes, since a rollout updates many EndpointSlices at
	// once.
	gather = 50 * time.Millisecond
	// firstRetry and lastRetry bound the back-off after a failed sync.
	firstRetry = time.Second
	lastRetry  = time.Minute
	// checkInterval is how often the proxy checks whether its rules were flushed.
	checkInterval = 2 * time.Second
	// stuckAfter is how long Apply may take before the proxy is reported as stuck.
	stuckAfter = 5 * time.Minute
)

// Backend programs a table into the kernel. After an error, either the old or the new rules may be
// in effect, and Apply is retried.
type Backend interface {
	Apply(rules.Table) error
}

// checker is a Backend that can tell whether its rules are still in place.
type checker interface {
	Intact() bool
}

// Config is what a Proxy needs.
type Config struct {
	Client kubernetes.Interface
	// AsNode has the node's own credentials and is used to watch the pods on this node, so that
	// nodes do not need permission to read all pods.
	AsNode   kubernetes.Interface
	NodeName string
	Backend  Backend

	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// Run keeps the backend in sync with the API until ctx is done.
func Run(ctx context.Context, c Config) error {
	if c.Client == nil || c.AsNode == nil || c.NodeName == "" || c.Backend == nil {
		return errors.New("proxy: Client, AsNode, NodeName and Backend are required")
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	metrics := newMetrics(c.Registerer)

	factory := informers.NewSharedInformerFactory(c.Client, 0)
	services, slices := factory.Core().V1().Services(), factory.Discovery().V1().EndpointSlices()
	onNode := informers.NewSharedInformerFactoryWithOptions(c.AsNode, 0, informers.WithTweakListOptions(func(o *metav1.ListOptions) {
		o.FieldSelector = fields.OneTermEqualSelector("spec.nodeName", c.NodeName).String()
	}))
	pods := onNode.Core().V1().Pods()
	changed := make(chan struct{}, 1)
	notify := func() {
		select {
		case changed <- struct{}{}:
		default: // A sync is already pending and will include this change.
		}
	}
	handler := cache.ResourceEventHandlerFuncs{
		AddFunc: func(any) { notify() }, UpdateFunc: func(any, any) { notify() }, DeleteFunc: func(any) { notify() },
	}
	for _, source := range []cache.SharedIndexInformer{services.Informer(), slices.Informer()} {
		if _, err := source.AddEventHandler(handler); err != nil {
			return fmt.Errorf("proxy: %w", err)
		}
	}
	// Most pods have no host port, so their frequent updates need not trigger a sync.
	_, err := pods.Informer().AddEventHandler(cache.FilteringResourceEventHandler{FilterFunc: usesHostPort, Handler: handler})
	if err != nil {
		return fmt.Errorf("proxy: %w", err)
	}
	defer informer.Start(ctx, factory)()
	defer informer.Start(ctx, onNode)()
	// Wait for the caches to sync. Rules built from partial data would break existing connections.
	if !cache.WaitForCacheSync(ctx.Done(), services.Informer().HasSynced, slices.Informer().HasSynced, pods.Informer().HasSynced) {
		return nil
	}
	notify()

	check := time.NewTicker(checkInterval)
	defer check.Stop()
	retry := firstRetry
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-check.C:
			if b, ok := c.Backend.(checker); !ok || b.Intact() {
				continue
			}
			c.Logger.Warn("another program changed the Service rules; restoring them")
		}
		if !wait.For(ctx, gather) {
			return nil
		}
		drain(changed)
		start := time.Now()
		services, err1 := services.Lister().List(labels.Everything())
		slices, err2 := slices.Lister().List(labels.Everything())
		pods, err3 := pods.Lister().List(labels.Everything())
		err := errors.Join(err1, err2, err3)
		if err == nil {
			table := rules.Build(c.NodeName, ours(services), slices)
			table.AddHostPorts(c.NodeName, pods)
			err = apply(ctx, c.Backend, table)
		}
		metrics.observe(time.Since(start), err)
		if err == nil {
			retry = firstRetry
			continue
		}
		c.Logger.Error("proxy rule sync failed, will retry", "err", err, "in", retry)
		if !wait.For(ctx, retry) {
			return nil
		}
		retry = min(2*retry, lastRetry)
		notify()
	}
}

// ours filters out the Services that the service-proxy-name label assigns to another proxy.
func ours(list []*corev1.Service) []*corev1.Service {
	var kept []*corev1.Service
	for _, s := range list {
		if _, other := s.Labels["service.kubernetes.io/service-proxy-name"]; !other {
			kept = append(kept, s)
		}
	}
	return kept
}

func usesHostPort(obj any) bool {
	if last, ok := obj.(cache.DeletedFinalStateUnknown); ok {
		obj = last.Obj
	}
	pod, ok := obj.(*corev1.Pod)
	return ok && rules.UsesHostPort(pod)
}

func drain(c <-chan struct{}) {
	select {
	case <-c:
	default:
	}
}

func apply(ctx context.Context, b Backend, table rules.Table) error {
	defer component.Busy(ctx, stuckAfter)()
	return b.Apply(table)
}
