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

	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/informer"
	"github.com/xebec-io/xebec/internal/nftwatch"
)

// checkInterval is how long it takes at most to restore what another program has removed.
const checkInterval = 2 * time.Second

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
	if !c.Address.Is4() || !c.PodRange.Addr().Is4() || !c.ServiceRange.Addr().Is4() {
		return errors.New("network: the node's address, pods and services must be IPv4")
	}
	table, err := nftwatch.Open(tableName)
	if err != nil {
		return fmt.Errorf("network: %w", err)
	}
	defer table.Close()
	return reconcile(ctx, c, func() error { return prepare(c, table) })
}

// Route is the part of Run that a host without pods needs in order to reach them, as a master does for webhooks.
// It uses Client, PodRange and Logger, which must be there.
func Route(ctx context.Context, c Config) error {
	return reconcile(ctx, c, func() error { return nil })
}

// reconcile calls local and writes the routes, on every change of a node and on a timer. An error of
// local ends it: the node cannot run pods then.
func reconcile(ctx context.Context, c Config, local func() error) error {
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
	check := time.NewTicker(checkInterval)
	defer check.Stop()
	reported := ""
	for {
		if err := watched(ctx, local); err != nil {
			return fmt.Errorf("network: %w", err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-check.C:
		}
		if !nodes.Informer().HasSynced() {
			continue // A partial list would remove routes that are in use.
		}
		list, err := nodes.Lister().List(labels.Everything())
		if err == nil {
			err = watched(ctx, func() error { return writeRoutes(routes(c.NodeName, c.PodRange, list)) })
		}
		if err != nil && err.Error() != reported {
			c.Logger.Error("routes to other nodes' pods failed; retrying", "err", err)
		}
		reported = fmt.Sprint(err)
	}
}

// watched calls f, and reports the component as stuck if the kernel does not respond to it.
func watched(ctx context.Context, f func() error) error {
	defer component.Busy(ctx, 5*time.Minute)()
	return f()
}

// prepare sets up or repairs what does not depend on other nodes.
func prepare(c Config, table *nftwatch.Table) error {
	if !table.Intact() {
		if err := hidePods(c.PodRange); err != nil {
			return err
		}
		table.Written(1)
	}
	return errors.Join(setKernelOptions(), routeServices(c))
}
