// Package proxy makes Services and the host ports of pods work on a node: it watches them, lets package rules decide where
// connections go, and a [Backend] carry that out in the kernel. No traffic passes through this process, and none stops when it does.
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
	// gather is how long a change waits for others: a rollout changes many slices in a moment.
	gather = 50 * time.Millisecond
	// firstRetry and lastRetry bound the pause after the kernel refused a change.
	firstRetry = time.Second
	lastRetry  = time.Minute
	// checkInterval is how long flushed rules go unnoticed.
	checkInterval = 2 * time.Second
	// stuckAfter is how long the kernel may take to accept a table.
	stuckAfter = 5 * time.Minute
)

// Backend carries a table out. After an error it may have kept the old rules or written the new ones; Apply is called again.
type Backend interface {
	Apply(rules.Table) error
}

// checker is a Backend that can tell whether its rules are still in place.
type checker interface {
	Intact() bool
}

// Config is what a Proxy needs.
type Config struct {
	Client   kubernetes.Interface
	AsNode   kubernetes.Interface // reads the pods of this node: a right to those of all must not be on every node
	NodeName string
	Backend  Backend

	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// Run keeps the backend at what the API says until ctx ends.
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
		default: // one is waiting already, and will see this change too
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
	// Most pods ask for no port of the node, and their many changes are no news here.
	_, err := pods.Informer().AddEventHandler(cache.FilteringResourceEventHandler{FilterFunc: usesHostPort, Handler: handler})
	if err != nil {
		return fmt.Errorf("proxy: %w", err)
	}
	defer informer.Start(ctx, factory)()
	defer informer.Start(ctx, onNode)()
	// Rules from half of the objects would cut connections that the other half needs.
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

// ours leaves out the Services that ask for another proxy.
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
