// Package master runs a master: a store member, the API server on it, and the controllers and the
// scheduler, which are active on one master at a time. They are one process and reach one another
// by function calls.
//
// The table in components.go lists them. A failure of the member or the API server ends [Run]; any
// other component is restarted.
package master

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/xebec-io/xebec/addons/ingress"
	"github.com/xebec-io/xebec/apiserver/storage"
	"github.com/xebec-io/xebec/bootstrap/internal/announce"
	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/bootstrap/internal/epoch"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/member"
	"github.com/xebec-io/xebec/bootstrap/internal/upgrade/format"
	etcdclient "github.com/xebec-io/xebec/etcd/client"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/raftnode"
)

// master is the running process.
type master struct {
	Config
	metrics *prometheus.Registry
	set     *component.Set
	store   *member.Store // nil with Config.Etcd
	api     *api
	host    *host.Local // nil unless `xebec init` or `xebec join` has set this master up
	found   foundPeers
	format  format.Gate
	uniform atomic.Bool  // see compareVersions
	probe   epoch.Prober // of the other masters; nil unless onRealHost

	announcer *announce.Announcer // of Config.APIAddress

	certificates map[string]*pki.Reloader // by name
	keeper       *certs.Keeper

	clientCAs, kubeletCAs, proxyCAs *pki.Bundle
	storeCAs                        *pki.Bundle // nil with Config.Etcd

	ingress  ingress.Controller
	services sync.Map // the addresses of serveLocally, by the name of the Service

	keys      keys
	rotator   rotator
	kitWriter kitWriter
}

// Run runs a master until ctx ends.
func Run(ctx context.Context, c Config) (err error) {
	if err := c.checkValues(); err != nil {
		return err
	}
	defer func() {
		if errors.Is(err, raftnode.ErrRemoved) {
			err = fmt.Errorf("%w; a host of `xebec init` or `xebec join` can join again after `xebec reset`, which deletes its data", err)
		}
	}()
	defer func() { err = c.withLostSecrets(err) }()
	h := host.OwnerOf(c.CertDir, host.Master)
	if h != nil {
		if err := h.Settle(ctx, &c.Address, &c.SecondaryAddress, c.Logger); err != nil {
			return err
		}
	}
	m := &master{Config: c, host: h, metrics: prometheus.NewRegistry()}
	m.metrics.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	m.keys.changed = make(chan struct{}, 1)
	m.set = component.NewSet(c.Logger, m.metrics)
	m.announcer = announce.New(announce.Config{Name: c.Name, Assign: true, PreemptAfter: preemptAfter, Logger: c.Logger})
	started := component.NotifyAfter(20 * time.Second)
	defer started()
	if cas, unusable := pki.OpenBundle(c.file("", certs.ClusterCA+".crt")); unusable == nil && c.onRealHost() {
		m.probe = epoch.NewProber(cas)
		defer func() { err = c.yieldToSuccessor(err) }()
		if err := m.prepareRejoin(ctx); err != nil {
			return fmt.Errorf("store: %w", err)
		}
	}
	if err := m.openCertificates(ctx); err != nil {
		return fmt.Errorf("certificates: %w", err)
	}

	if c.ManageFirewall {
		m.openFirewall(ctx)
	}
	var kv storage.KV
	if c.Etcd != nil {
		remote, err := c.dialEtcd()
		if err != nil {
			return fmt.Errorf("connect to etcd: %w", err)
		}
		defer remote.Close()
		// A watch that waits for an unreachable server ends only when its client is closed.
		const watchGrace = 5 * time.Second
		defer context.AfterFunc(ctx, func() { time.AfterFunc(watchGrace, func() { remote.Watcher.Close() }) })()
		kv = etcdclient.New(remote)
	} else {
		if m.store, err = m.openStore(ctx); err != nil {
			return fmt.Errorf("store: %w", err)
		}
		defer func() { err = errors.Join(err, m.store.Close()) }()
		m.store.DeferSpaceAlarm(m.othersHaveSpace)
		kv = m.store.Member
	}
	if m.probe != nil { // The masters that a recovery gave up must not form a quorum again.
		if err := m.checkForSuccessor(ctx); err != nil {
			return err
		}
	}
	m.format = format.Gate{Store: kv, Build: release.Running()}
	m.kitWriter.kv = kv
	if err := m.openAPI(kv); err != nil {
		return fmt.Errorf("API server: %w", err)
	}
	started()
	return m.set.Run(ctx, append(m.components(), component.Notifier(m.alive)))
}

// alive is the watchdog's check. It covers the critical components only: a stuck controller is
// reported, but is no reason to restart the store.
func (m *master) alive(ctx context.Context) error {
	if m.store != nil {
		if err := m.store.Alive(ctx); err != nil {
			return err
		}
	}
	k, err := m.api.own()
	if err != nil {
		return err
	}
	return k.RESTClient().Get().AbsPath("/livez").Do(ctx).Error()
}
