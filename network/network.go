// Package network connects the pods of a node with those of the others.
//
// Every node has a range of pod addresses, and its pods are on a bridge there (WriteCNI). Run makes the node a router: it keeps a
// route to each other node's range by that node's address, and hides pods behind the node where they talk to what is no pod, since nobody else knows the way back to them.
// Nodes must reach one another without a router between them.
//
// All of it lives in the network namespace of the caller, and is found again, not doubled, after a restart.
package network

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"time"

	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/internal/informer"
)

// retryAfter is the pause after the kernel refused a change.
const retryAfter = 5 * time.Second

// Config is what a node's network needs.
type Config struct {
	Client   kubernetes.Interface
	NodeName string
	Address  netip.Addr // the node's own

	PodRange     netip.Prefix // of all nodes' pods
	ServiceRange netip.Prefix

	Logger *slog.Logger
}

// Run keeps the node's routes at what the API says until ctx ends. They stay afterwards: pods keep talking while this process is replaced.
func Run(ctx context.Context, c Config) error {
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if err := prepare(c); err != nil {
		return fmt.Errorf("network: %w", err)
	}
	return Route(ctx, c)
}

// Route is the part of Run that a host without pods needs in order to reach them, as a master does for webhooks.
// It uses Client, PodRange and Logger, which must be there.
func Route(ctx context.Context, c Config) error {
	factory := informers.NewSharedInformerFactory(c.Client, 0)
	nodes := factory.Core().V1().Nodes()
	changed := make(chan struct{}, 1)
	notify := func() {
		select {
		case changed <- struct{}{}:
		default: // one is waiting already, and will see this change too
		}
	}
	_, err := nodes.Informer().AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc: func(any) { notify() }, UpdateFunc: func(any, any) { notify() }, DeleteFunc: func(any) { notify() },
	})
	if err != nil {
		return fmt.Errorf("network: %w", err)
	}
	defer informer.Start(ctx, factory)()
	if !cache.WaitForCacheSync(ctx.Done(), nodes.Informer().HasSynced) {
		return nil
	}
	notify()

	retry := time.NewTimer(0)
	defer retry.Stop()
	<-retry.C
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-retry.C:
		}
		list, err := nodes.Lister().List(labels.Everything())
		if err == nil {
			err = writeRoutes(routes(c.NodeName, c.PodRange, list))
		}
		if err != nil {
			c.Logger.Error("some nodes' pods cannot be reached from here, trying again", "err", err, "in", retryAfter)
			retry.Reset(retryAfter)
		}
	}
}

// prepare sets up what does not depend on other nodes.
func prepare(c Config) error {
	if !c.Address.Is4() || !c.PodRange.Addr().Is4() || !c.ServiceRange.Addr().Is4() {
		return errors.New("the node's address, pods and services must be IPv4")
	}
	return errors.Join(setKernelOptions(c.Logger), routeServices(c), hidePods(c.PodRange))
}
