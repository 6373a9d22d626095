// Package proxy implements Services and pod host ports on a node, like kube-proxy. It watches the
// API, computes the frontends of each Service or pod that changes with package rules, and programs
// the difference into the kernel. No traffic passes through this process, so traffic keeps flowing
// when it stops.
package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/scheme"

	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/kube/eventsink"
	"github.com/xebec-io/xebec/internal/loglimit"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/proxy/internal/claims"
	"github.com/xebec-io/xebec/proxy/internal/health"
	"github.com/xebec-io/xebec/proxy/rules"
)

// The ports of kube-proxy.
const (
	// HealthPort is where load balancers expect a node's /healthz.
	HealthPort = 10256
	// StatusPort is where programs on the node expect /metrics and /proxyMode.
	StatusPort = 10249
)

const (
	// firstRetry and lastRetry bound the back-off after a failed sync.
	firstRetry = time.Second
	lastRetry  = time.Minute
	// checkInterval is how often the proxy checks whether its rules were removed.
	checkInterval = 2 * time.Second
	// stuckAfter is how long a write may take before the proxy is reported as stuck.
	stuckAfter = 5 * time.Minute
)

// Backend programs a table into the kernel. After an error, either the old or the new rules may be
// in effect, and Apply is retried.
type Backend interface {
	Apply(rules.Table) error
}

// Config is what a Proxy needs.
type Config struct {
	Client kubernetes.Interface
	// AsNode has the node's own credentials and is used to watch the pods on this node, so that
	// nodes do not need permission to read all pods.
	AsNode   kubernetes.Interface
	NodeName string
	// Backend, if set, is used instead of the kernel that Mode selects.
	Backend Backend

	Mode Mode
	// Scheduler is that of the mode IPVS. Empty: rr.
	Scheduler string
	// ServiceRanges, PodRanges and the node's Addresses have a second value in a dual-stack cluster.
	// The families of ServiceRanges and PodRanges are served, or IPv4 if there are none.
	ServiceRanges, PodRanges [2]netip.Prefix
	Addresses                [2]netip.Addr
	// HealthAddress is where /healthz and /livez are served. The health check node ports of Services
	// use the same host. Empty: none of them is served.
	HealthAddress string
	// StatusAddress is where /metrics and /proxyMode are served, without authentication. Empty: nowhere.
	StatusAddress string

	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// Run keeps the kernel in sync with the API until ctx is done.
func Run(ctx context.Context, c Config) (err error) {
	if c.Client == nil || c.AsNode == nil || c.NodeName == "" || c.Backend == nil && !c.ServiceRanges[0].IsValid() {
		return errors.New("proxy: Client, AsNode, NodeName and either Backend or ServiceRanges are required")
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Mode == None {
		c.HealthAddress, c.StatusAddress = "", "" // The other proxy needs the ports.
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	kernel, closeKernel, err := c.openKernel()
	if err != nil {
		return fmt.Errorf("proxy: %w", err)
	}
	defer func() { err = errors.Join(err, closeKernel()) }()

	events := eventsink.Start(ctx, c.Client)
	defer events.Shutdown()
	p := &proxy{Config: c, kernel: kernel, health: health.New(c.HealthAddress), metrics: newMetrics(c.Registerer), warn: loglimit.New(c.Logger)}
	defer p.health.Close()
	if c.StatusAddress != "" {
		p.health.ServeStatus(c.StatusAddress, p.metrics.handler(cmp.Or(c.Mode, NFTables)))
	}
	p.state = newState(c, p.health, events.NewRecorder(scheme.Scheme, corev1.EventSource{Component: "proxy", Host: c.NodeName}))
	stop, err := p.state.watch(ctx)
	if err != nil {
		return fmt.Errorf("proxy: %w", err)
	}
	defer stop()
	// Rules built from partial data would break existing connections.
	if p.state.awaitSync(ctx) {
		p.run(ctx)
	}
	return nil
}

type proxy struct {
	Config
	state   *state
	kernel  kernel
	health  *health.Server
	metrics *metrics
	warn    *loglimit.Logger
}

// run writes each change at once. Those that arrive during a write form the next batch.
func (p *proxy) run(ctx context.Context) {
	write := component.Loop{
		Name: "proxy rules", Logger: p.Logger, Backoff: wait.Backoff{First: firstRetry, Max: lastRetry},
		Sync: func(ctx context.Context) error {
			start := time.Now()
			err := p.sync(ctx)
			p.metrics.observe(time.Since(start), err)
			return err
		},
	}
	check := time.NewTicker(checkInterval)
	defer check.Stop()
	for changed := true; ; {
		if changed && !write.Retry(ctx) {
			return
		}
		if err := p.kernel.Tidy(); err != nil {
			p.warn.Warn("", "proxy cleanup failed, will retry", "err", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-p.state.changed:
			changed = true
		case <-check.C:
			if changed = !p.kernel.Intact(); changed {
				p.warn.Warn("", "another program changed the Service rules; restoring them")
			}
			p.listen()
		}
	}
}

func (p *proxy) sync(ctx context.Context) error {
	defer component.Busy(ctx, stuckAfter)()
	p.health.SyncStarted()
	if err := p.kernel.Update(p.state.recompute()); err != nil {
		return err
	}
	if p.health.SyncDone() {
		p.listen()
	}
	return nil
}

// listen opens the health ports that are not open yet.
func (p *proxy) listen() {
	for service, err := range p.health.Listen() {
		p.warn.Warn(service.String(), "cannot open a port of the proxy, will retry", "err", err)
		p.state.report(claims.Owner{ObjectName: service}, "FailedToStartServiceHealthcheck",
			fmt.Sprintf("Node %s cannot serve the health check port: %v. Stop the program that uses it.", p.NodeName, err))
	}
}
