// Package scheduler assigns pods to nodes.
//
// The scheduling queue yields the next pod, the scheduling cycle selects a node from a snapshot of
// the cluster state, and the binding is sent asynchronously while the next pod is scheduled. The
// queue, cycle, preemption and state are pure: they receive the time and the cluster as values.
// events.go feeds them from informers, and binding.go and unschedulable.go write the results to the
// API. Package plugins filters and scores the nodes, and so do internal/volumes and internal/devices
// for pods with claims.
//
// An unschedulable pod gets a PodScheduled condition and an event that say how many nodes failed
// for each reason. If it would fit without some pods of lower priority, these are deleted and the
// pod is nominated for their node. It is retried after a cluster event that could make it
// schedulable.
package scheduler

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/scheme"
	policylisters "k8s.io/client-go/listers/policy/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/record"

	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/kube/consumers"
	"github.com/xebec-io/xebec/internal/kube/election"
	"github.com/xebec-io/xebec/internal/kube/eventsink"
	"github.com/xebec-io/xebec/internal/kube/informer"
	"github.com/xebec-io/xebec/scheduler/framework"
	"github.com/xebec-io/xebec/scheduler/internal/devices"
	"github.com/xebec-io/xebec/scheduler/internal/profile"
	"github.com/xebec-io/xebec/scheduler/internal/volumes"
)

// Config is what the scheduler needs of the cluster.
type Config struct {
	Client kubernetes.Interface
	// Shared, if set, is read instead of watching through Client, also while this master does not lead.
	Shared informer.Source
	// SharedPods, if set without Shared, is read instead of watching pods through Client. Its
	// resourceVersions must increase, as an API server's do.
	SharedPods cache.ListerWatcher
	Identity   string // of this master in the election
	Name       string // pods with this schedulerName are ours; default "default-scheduler"
	// Settings, if set, replace the default profile. Their profiles have names of their own, so Name
	// is not used then.
	Settings *Settings

	Election   election.Timing
	Candidates election.Candidates // the other masters; may be nil
	Raft       election.Raft       // the store member behind Client, if it is in this process
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

const (
	// maxRequests limits the pods with requests in flight: bindings, conditions and preemptions.
	maxRequests = 32
	// maxPreBinds limits the pods in their pre-bind steps, which mostly wait. A further pod is
	// retried later, so that pods without such steps are still scheduled.
	maxPreBinds = 1024
	// requestTimeout limits each request. After a timeout, the pod is retried.
	requestTimeout = 30 * time.Second
	// housekeeping is the interval for expiring assumed pods and allocations, and for flushing
	// unschedulable pods.
	housekeeping = 10 * time.Second
	// A scheduling cycle that takes longer, the wait for a request slot included, is stuck.
	stuckAfter = 5 * time.Minute
)

// Run schedules pods whenever this master leads, until ctx ends.
func Run(ctx context.Context, cfg Config) error {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.Name == "" {
		cfg.Name = corev1.DefaultSchedulerName
	}
	settings := profile.Default(cfg.Name)
	if cfg.Settings != nil {
		settings = cfg.Settings.config
	}
	metrics := newMetrics(cfg.Registerer)
	lease := election.Config{Client: cfg.Client, Name: "kube-scheduler", Identity: cfg.Identity, Timing: cfg.Election, Candidates: cfg.Candidates, Raft: cfg.Raft, Logger: cfg.Logger}
	standby := informer.Standby{Client: cfg.Client, Transform: trim, Source: cfg.Shared, Pods: cfg.SharedPods, Request: request, Logger: cfg.Logger}
	defer standby.Close()
	if err := standby.Open(ctx); err != nil {
		return err
	}
	return election.Run(ctx, lease, func(ctx context.Context) error {
		return standby.Lead(ctx, func(factory informers.SharedInformerFactory) error { return lead(ctx, cfg, factory, settings, metrics) })
	})
}

// request asks for the informers and indexes that take long to fill in a large cluster.
func request(factory informers.SharedInformerFactory) error {
	factory.Core().V1().Nodes().Informer()
	workloadSelector(factory)
	_, err := consumers.NewIndex(factory.Core().V1().Pods().Informer())
	return err
}

// scheduler is the state of one term as leader.
type scheduler struct {
	Config
	metrics   *metrics
	state     *state
	queue     *queue
	devices   *devices.Inventory
	budgets   policylisters.PodDisruptionBudgetLister
	cycles    map[string]*cycle               // by schedulerName
	recorders map[string]record.EventRecorder // by schedulerName

	requests, preBinds errgroup.Group
	cancelPreBind      sync.Map // a context.CancelFunc by pod UID
}

func lead(ctx context.Context, cfg Config, factory informers.SharedInformerFactory, settings profile.Config, m *metrics) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	events := eventsink.Start(ctx, cfg.Client)
	defer events.Shutdown()

	core := factory.Core().V1()
	q := newQueue(settings.InitialBackoff, settings.MaxBackoff)
	wake := func(event framework.Event) { q.wake(event, time.Now()) }
	// The library that tracks devices cannot use an informer twice.
	ofDevices := informers.NewSharedInformerFactoryWithOptions(cfg.Client, 0, informers.WithTransform(informer.Trim))
	inventory, err := devices.Open(ctx, cfg.Client, ofDevices, wake)
	if err != nil {
		return err
	}
	defer inventory.Close()
	cluster := newState(framework.Snapshot{NamespaceLabels: namespaceLabels(factory), WorkloadSelector: workloadSelector(factory), DeviceBacked: inventory.Provides})
	storage, err := volumes.New(ctx, volumes.Config{
		Client: cfg.Client, Informers: factory, Wake: wake, NominatedNode: cluster.nominatedNode,
		Retry: func(pod types.UID, atOnce bool) {
			if atOnce {
				q.expedite(pod, time.Now())
			} else {
				q.activate(pod, time.Now())
			}
		},
	})
	if err != nil {
		return err
	}
	s := &scheduler{
		Config:    cfg,
		metrics:   m,
		queue:     q,
		state:     cluster,
		devices:   inventory,
		budgets:   factory.Policy().V1().PodDisruptionBudgets().Lister(),
		cycles:    map[string]*cycle{},
		recorders: map[string]record.EventRecorder{},
	}
	s.requests.SetLimit(maxRequests)
	s.preBinds.SetLimit(maxPreBinds)
	for _, p := range settings.Profiles {
		s.recorders[p.Name] = events.NewRecorder(scheme.Scheme, corev1.EventSource{Component: p.Name})
		p = p.With(storage.Plugins(p.Volumes, s.recorders[p.Name]), inventory.Plugin(ctx, p.Devices, s.recorders[p.Name]))
		s.cycles[p.Name] = &cycle{Profile: p, random: rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))}
	}

	nodes, nodesErr := informer.Watch(ctx, core.Nodes().Informer(), s.nodeChanged)
	pods, podsErr := informer.Watch(ctx, core.Pods().Informer(), s.podChanged)
	_, namespacesErr := informer.Watch(ctx, core.Namespaces().Informer(), s.namespaceChanged)
	if err := errors.Join(nodesErr, podsErr, namespacesErr); err != nil {
		return err
	}
	factory.Start(ctx.Done())
	defer informer.Start(ctx, ofDevices)()
	// Scheduling against a partial cache would overcommit nodes. Only the end of ctx breaks the wait.
	factory.WaitForCacheSync(ctx.Done())
	ofDevices.WaitForCacheSync(ctx.Done())
	if cache.WaitForCacheSync(ctx.Done(), nodes, pods, inventory.HasSynced) {
		component.Guard(ctx, func() { s.run(ctx) })
	}
	return errors.Join(s.requests.Wait(), s.preBinds.Wait())
}

func (s *scheduler) run(ctx context.Context) {
	tick := time.NewTicker(housekeeping)
	defer tick.Stop()
	for ctx.Err() == nil {
		next, wait := s.queue.take(time.Now())
		if next != nil {
			s.schedule(ctx, next)
			continue
		}
		s.metrics.observeQueue(s.queue)
		timer := time.NewTimer(wait)
		select {
		case <-ctx.Done():
		case <-s.queue.signal:
		case <-timer.C:
		case now := <-tick.C:
			s.queue.flush(now)
			async(ctx, &s.requests, func() { s.devices.Verify(ctx) })
			if expired := s.state.expire(now); expired > 0 {
				s.Logger.Warn("scheduler expired assumed pods whose bindings never appeared", "pods", expired)
				s.queue.wake(framework.PodGone, now)
			}
		}
		timer.Stop()
	}
}

// schedule tries to find a node for one pod. It returns before the result is written.
func (s *scheduler) schedule(ctx context.Context, e *entry) {
	defer component.Busy(ctx, stuckAfter)()
	start := time.Now()
	c, cluster := s.cycles[e.trying.Spec.SchedulerName], s.state.snapshot()
	node, problem := c.place(e.trying, cluster)
	if problem != nil {
		s.metrics.attempted(unschedulable, time.Since(start))
		s.reject(ctx, e, c, cluster, problem)
		return
	}
	s.metrics.attempted(scheduled, time.Since(start))
	s.assign(ctx, e, c, node)
}

// recorder returns the event recorder of the pod's profile.
func (s *scheduler) recorder(pod *framework.Pod) record.EventRecorder {
	return s.recorders[pod.Spec.SchedulerName]
}

// async runs f in group, after waiting for a free slot.
func async(ctx context.Context, group *errgroup.Group, f func()) { group.Go(guarded(ctx, f)) }

// guarded adapts f to an errgroup. A panic in it fails the scheduler and not the process.
func guarded(ctx context.Context, f func()) func() error {
	return func() error {
		component.Guard(ctx, f)
		return nil
	}
}
