// Package metrics is the add-on that keeps the history of the cluster's metrics and raises alerts.
//
// [Run] is one replica. It scrapes all targets into a Prometheus TSDB on its node's disk, evaluates
// rules, and serves Prometheus' HTTP API and the custom and external metrics APIs behind the API
// server. internal/replica tells how replicas complete one another's history and agree on which of
// them sends notifications.
//
// A replica needs the API server to start. After that it goes on scraping and alerting without it.
package metrics

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/scheme"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/record"

	"github.com/xebec-io/xebec/addons/internal/extension"
	"github.com/xebec-io/xebec/addons/internal/scrapetoken"
	"github.com/xebec-io/xebec/addons/metrics/internal/history"
	"github.com/xebec-io/xebec/addons/metrics/internal/objects"
	"github.com/xebec-io/xebec/addons/metrics/internal/query"
	"github.com/xebec-io/xebec/addons/metrics/internal/replica"
	"github.com/xebec-io/xebec/addons/metrics/internal/rules"
	"github.com/xebec-io/xebec/addons/metrics/internal/scrape"
	"github.com/xebec-io/xebec/addons/metrics/internal/settings"
	"github.com/xebec-io/xebec/addons/metrics/internal/targets"
	"github.com/xebec-io/xebec/internal/apis/metricsapi"
	"github.com/xebec-io/xebec/internal/kube/eventsink"
	"github.com/xebec-io/xebec/internal/kube/informer"
	"github.com/xebec-io/xebec/internal/wait"
)

// name is that of the add-on's Service, ConfigMap and Secret, and the label of its pods.
const name = "xebec-metrics"

// Config describes a replica.
type Config struct {
	API       *rest.Config
	Namespace string // of the add-on's objects
	Pod       string // the name of this replica
	Dir       string // for the history
	Listener  net.Listener
	Logger    *slog.Logger
}

type addon struct {
	Config
	client     kubernetes.Interface
	pods       corelisters.PodLister
	namespaces corelisters.NamespaceLister
	events     record.EventRecorder
	metrics    *ownMetrics
	settings   atomic.Pointer[settings.Settings]
	source     atomic.Pointer[corev1.ConfigMap] // of the settings

	db      *history.DB
	engine  *query.Engine
	scraper *scrape.Scraper
	rules   *rules.Evaluator
	replica *replica.Replica
	server  *extension.Server
	outputs *outputs
}

// Run serves until ctx ends, and closes the listener.
func Run(ctx context.Context, c Config) error {
	defer c.Listener.Close()
	api := rest.CopyConfig(c.API)
	api.QPS, api.ContentType = -1, runtime.ContentTypeProtobuf
	client, err := kubernetes.NewForConfig(api)
	if err != nil {
		return err
	}
	broadcaster := eventsink.Start(ctx, client)
	defer broadcaster.Shutdown()
	factory := informers.NewSharedInformerFactoryWithOptions(client, 0, informers.WithTransform(informer.Trim))
	a := &addon{
		Config: c, client: client, pods: factory.Core().V1().Pods().Lister(), namespaces: factory.Core().V1().Namespaces().Lister(),
		events: broadcaster.NewRecorder(scheme.Scheme, corev1.EventSource{Component: name}), metrics: newOwnMetrics(),
	}
	token := &scrapetoken.Source{Accounts: client.CoreV1().ServiceAccounts(c.Namespace), Name: name + "-scraper"}
	finder, err := targets.New(targets.Config{
		API: api, Client: client, Pods: a.pods, Services: factory.Core().V1().Services().Lister(), Nodes: factory.Core().V1().Nodes().Lister(),
		Namespace: c.Namespace, Token: token, Events: a.events, Logger: c.Logger,
	})
	if err != nil {
		return err
	}
	internal := a.internalTargets(objects.Watch(factory))
	configuration, err := a.watchConfiguration(ctx, factory)
	if err != nil {
		return err
	}
	defer informer.Start(ctx, factory)()
	defer informer.Start(ctx, configuration.own)()
	// Opening the history with the default retention could delete what the settings would keep.
	factory.WaitForCacheSync(ctx.Done())
	if configuration.own.WaitForCacheSync(ctx.Done()); ctx.Err() != nil {
		return nil
	}
	configuration.readSettings()
	if err := a.open(); err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	for _, run := range []func(context.Context) error{
		configuration.run, finder.Run, a.rules.Run, a.outputs.run, a.heartbeat,
		func(ctx context.Context) error { return token.Run(ctx, c.Logger) },
		func(ctx context.Context) error {
			return a.scraper.Run(ctx, func() []scrape.Target { return append(finder.Targets(), internal...) })
		},
		func(ctx context.Context) error {
			a.server.AwaitCertificate(ctx)
			return a.replica.Run(ctx)
		},
		func(ctx context.Context) error { return a.server.Serve(ctx, c.Listener, a.handler()) },
	} {
		g.Go(func() error { return run(ctx) })
	}
	return errors.Join(g.Wait(), a.db.Close())
}

// open builds the parts that depend on the settings.
func (a *addon) open() (err error) {
	s := a.settings.Load()
	if a.db, err = history.Open(a.Dir, s.History, a.Logger); err != nil {
		return err
	}
	a.engine = query.New(a.db, s.Query, a.Logger)
	a.scraper = scrape.New(a.db, s.Scrape, a.Logger)
	a.rules = rules.New(a.db, a.engine)
	a.outputs = newOutputs(a)
	a.server = extension.New(extension.Config{
		Client: a.client, Namespace: a.Namespace, Name: name, Logger: a.Logger,
		APIServices: []string{metricsapi.Version + "." + metricsapi.Group, "v1beta2.custom.metrics.k8s.io", "v1beta1.external.metrics.k8s.io"},
		Ready: func() error {
			if !a.replica.Complete() {
				return errors.New("copying the history from another replica")
			}
			return nil
		},
	})
	a.replica = replica.New(replica.Config{
		Name: a.Pod, DB: a.db, Peers: a.peers, Positions: a.outputs.positions, PollInterval: min(s.Scrape.Interval, 5*time.Second), Logger: a.Logger,
		Transport: &http.Transport{DialTLSContext: a.server.DialPeer, IdleConnTimeout: time.Minute, DisableCompression: true},
	})
	return nil
}

// peers returns the URLs of the add-on's other pods.
func (a *addon) peers() (urls []string) {
	pods, _ := a.pods.Pods(a.Namespace).List(labels.SelectorFromSet(labels.Set{"app.kubernetes.io/name": name}))
	for _, p := range pods {
		if p.Name == a.Pod || p.Status.PodIP == "" {
			continue
		}
		for _, port := range p.Spec.Containers[0].Ports {
			if port.Name == "https" {
				urls = append(urls, "https://"+net.JoinHostPort(p.Status.PodIP, strconv.Itoa(int(port.ContainerPort))))
			}
		}
	}
	return urls
}

// heartbeat records that this replica collects samples, and whether it reaches the cluster.
func (a *addon) heartbeat(ctx context.Context) error {
	// The pause leaves a gap in the coverage after even the shortest restart.
	wait.For(ctx, history.HeartbeatInterval)
	for wait.For(ctx, time.Until(time.Now().Truncate(history.HeartbeatInterval).Add(history.HeartbeatInterval))) {
		balance := 0 // of hosts' targets that respond over those that do not
		for _, t := range a.scraper.States() {
			if job := t.Labels.Get("job"); t.Time.IsZero() || job != targets.Masters && job != targets.Kubelets {
				continue
			}
			if t.Err == nil {
				balance++
			} else {
				balance--
			}
		}
		if err := a.db.Heartbeat(ctx, time.Now(), balance >= 0); err != nil {
			a.Logger.Error("writing to the history failed", "dir", a.Dir, "err", err)
		}
		a.metrics.series.Set(float64(a.db.Head().NumSeries()))
	}
	return nil
}
