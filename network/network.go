// Package network connects the pods of a node to the pods of other nodes.
//
// Each node has a pod CIDR, and its pods are attached to a local bridge (see [WriteCNI]). [Run]
// makes the node a router. It maintains a route to each other node's pod CIDR via that node's IP.
// It also masquerades pod traffic to destinations other than pods, which have no route back to pod
// IPs. All nodes must be on the same layer 2 network.
//
// Everything is set up in the caller's network namespace. Setup is idempotent across restarts.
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

// checkInterval is how often routes and rules that another program removed are restored.
const checkInterval = 2 * time.Second

// Config is what a node's network needs.
type Config struct {
	Client   kubernetes.Interface
	NodeName string
	Address  netip.Addr // the node's IP

	PodRange     netip.Prefix // the cluster CIDR, which contains every node's pod CIDR
	ServiceRange netip.Prefix

	Logger *slog.Logger
}

// Run keeps the node's routes in sync with the Node objects until ctx is done. The routes stay in
// place afterwards, so that pod traffic continues while this process restarts.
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

// Route is like Run but only maintains the routes. It is for a host that runs no pods but must
// reach them, such as a master that calls webhooks. It requires Client, PodRange and Logger.
func Route(ctx context.Context, c Config) error {
	return reconcile(ctx, c, func() error { return nil })
}

// reconcile calls local and syncs the routes, on every Node change and periodically. It returns if
// local fails, because the node cannot run pods in that case.
func reconcile(ctx context.Context, c Config, local func() error) error {
	factory := informers.NewSharedInformerFactory(c.Client, 0)
	nodes := factory.Core().V1().Nodes()
	changed := make(chan struct{}, 1)
	notify := func() {
		select {
		case changed <- struct{}{}:
		default: // A sync is already pending and will include this change.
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

// prepare sets up or repairs the node-local state: masquerading, sysctls and the Service route.
func prepare(c Config, table *nftwatch.Table) error {
	if !table.Intact() {
		if err := hidePods(c.PodRange); err != nil {
			return err
		}
		table.Written(1)
	}
	return errors.Join(setKernelOptions(), routeServices(c))
}
