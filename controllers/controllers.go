// Package controllers runs the loops that reconcile actual state toward desired state: one package
// each, named in table.go.
//
// Run takes part in a leader election, and the winner runs all controllers on one set of informers.
// Each is supervised separately: one that fails restarts while the others keep running. A
// controller has a plan.go, which decides from values what to do, and a controller.go, which
// watches and acts.
package controllers

import (
	"cmp"
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/controllers/pod"
	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/kube/election"
	"github.com/xebec-io/xebec/internal/kube/eventsink"
	"github.com/xebec-io/xebec/internal/kube/informer"
	"github.com/xebec-io/xebec/internal/kube/token"
	"github.com/xebec-io/xebec/internal/pki"
)

// Config is what the controllers need of the cluster.
type Config struct {
	Client   kubernetes.Interface
	Metadata metadata.Interface // reaches every kind, for those that delete
	REST     *rest.Config       // reaches custom resources and nodes; nil: snapshot and imported-image do not run
	// Shared, if set, is read instead of watching through Client, also while this master does not lead.
	Shared informer.Source
	// SharedPods, if set without Shared, is read instead of watching pods through Client. Its
	// resourceVersions must increase, as an API server's do.
	SharedPods cache.ListerWatcher
	Identity   string // of this master in the election

	PodCIDR      netip.Prefix   // each node gets a part of it; default 10.244.0.0/16
	NodeCIDRBits int            // the length of a node's part; default 24, or 64 for IPv6
	CA           []byte         // PEM bundle that pods verify the API server with
	Authority    *pki.Authority // signs certificates that are asked for by the API; nil: nobody does
	NodeGrace    time.Duration  // a node silent for longer is not ready; default 40 s

	ServiceCIDR netip.Prefix  // the addresses of Services; default 10.96.0.0/16
	Tokens      *token.Issuer // signs the tokens in service accounts' Secrets; nil: they stay empty
	Reserved    Reserved
	// Selection switches controllers on and off by their Names: "*" for all, "NAME" and "-NAME".
	// Empty: all.
	Selection []string

	// These are the same for the other IP family of a dual-stack cluster.
	SecondaryPodCIDR, SecondaryServiceCIDR netip.Prefix
	SecondaryNodeCIDRBits                  int

	Election   election.Timing
	Candidates election.Candidates // the other masters; may be nil
	Raft       election.Raft       // the store member behind Client, if it is in this process
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// Reserved holds the ports and addresses that the cluster itself uses, and that a Service of type
// LoadBalancer therefore cannot have.
type Reserved struct {
	MasterPorts                 []uint16       // of the API and the store, besides the usual ones
	FirstNodePort, LastNodePort uint16         // default 30000 to 32767
	Ranges                      []netip.Prefix // of pods and Services
	APIAddress                  netip.Addr     // the floating address, if there is one
}

// Run runs the controllers whenever this master leads, until ctx ends.
func Run(ctx context.Context, cfg Config) error {
	if err := CheckSelection(cfg.Selection); err != nil {
		return err
	}
	if !cfg.ServiceCIDR.IsValid() {
		cfg.ServiceCIDR = netip.MustParsePrefix("10.96.0.0/16")
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if !cfg.PodCIDR.IsValid() {
		cfg.PodCIDR = netip.MustParsePrefix("10.244.0.0/16")
	}
	if cfg.NodeGrace == 0 {
		cfg.NodeGrace = 40 * time.Second
	}
	metrics := reconcile.NewMetrics(cfg.Registerer)
	seat := election.Config{Client: cfg.Client, Name: "kube-controller-manager", Identity: cfg.Identity, Timing: cfg.Election, Candidates: cfg.Candidates, Raft: cfg.Raft, Logger: cfg.Logger}
	standby := informer.Standby{Client: cfg.Client, Transform: informer.Trim, Source: cfg.Shared, Pods: cfg.SharedPods, Request: cfg.request, Logger: cfg.Logger}
	defer standby.Close()
	if err := standby.Open(ctx); err != nil {
		return err
	}
	return election.Run(ctx, seat, func(ctx context.Context) error {
		return standby.Lead(ctx, func(factory informers.SharedInformerFactory) error { return lead(ctx, cfg, factory, metrics) })
	})
}

// enabled returns the controllers to run.
func (cfg Config) enabled() []entry {
	return slices.DeleteFunc(table(cfg), func(e entry) bool {
		return !selected(cfg.Selection, e.name) || e.name == tokenController && cfg.Tokens == nil ||
			(e.name == snapshotController || e.name == imageController) && cfg.REST == nil
	})
}

// request asks for the controllers' informers and indexes, by building each with a lifetime that is
// already over.
func (cfg Config) request(factory informers.SharedInformerFactory) error {
	if err := pod.AddIndexes(factory.Core().V1().Pods().Informer()); err != nil {
		return err
	}
	over, end := context.WithCancel(context.Background())
	end()
	for _, entry := range cfg.enabled() {
		// The leader gets the same error, and reports it for that controller alone.
		_ = component.Catch(func() error {
			_, err := entry.build(reconcile.Config{Client: cfg.Client, Informers: factory, Logger: cfg.Logger, Lifetime: over})
			return err
		})
	}
	return nil
}

// lead runs all controllers.
func lead(ctx context.Context, cfg Config, factory informers.SharedInformerFactory, metrics *reconcile.Metrics) error {
	events := eventsink.Start(ctx, cfg.Client)
	defer events.Shutdown()
	var running errgroup.Group
	for _, entry := range cfg.enabled() {
		// A controller that fails is rebuilt and sees every cached object as new. The others keep
		// running.
		attempt := func(lifetime context.Context) error {
			c, err := entry.build(reconcile.Config{
				Client:    cfg.Client,
				Informers: factory,
				Recorder:  events.NewRecorder(scheme.Scheme, corev1.EventSource{Component: entry.name + "-controller"}),
				Logger:    cfg.Logger,
				Queues:    metrics,
				Lifetime:  lifetime,
			})
			if err != nil {
				return cmp.Or(lifetime.Err(), err) // informers that have stopped refuse new handlers
			}
			factory.Start(ctx.Done())
			return c.Run(lifetime)
		}
		running.Go(func() error { return component.Supervise(ctx, cfg.Logger, entry.name, attempt) })
	}
	return running.Wait()
}
