package api

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/xebec-io/xebec/bench"
	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/wait"
)

// cluster is the running masters of one system.
type cluster struct {
	flags    []string // further ones for Xebec
	servers  *bench.Servers
	system   System
	duration time.Duration // of a load
	crds     int
	settle   time.Duration
	parts
	shrink int

	local   *bootstrap.Local
	places  []place
	admins  []*client    // one for each master
	clients []*client    // of the user, spread evenly over the masters
	started bench.Sample // of the first start
	pods    int          // that have been made

	control       *cluster     // see Stage.control
	controlSample bench.Sample // of the last row

	deployments int
	stopNodes   func() error // nil without hollow nodes
}

const (
	// connections is the number of client connections per master. With 1,000 watches, each stays
	// below kube-apiserver's limit of 100 streams.
	connections  = 12
	startTimeout = 2 * time.Minute
)

// open starts the masters, and returns when the user can create pods at each.
func (c *cluster) open(ctx context.Context, masters int) (err error) {
	if c.local, err = bootstrap.NewLocal(ctx, filepath.Join(c.servers.Folder(), "certificates")); err != nil {
		return err
	}
	addresses, err := c.servers.Addresses(3 * masters)
	if err != nil {
		return err
	}
	for i := range masters {
		at := func(n int) netip.AddrPort { return netip.MustParseAddrPort(addresses[3*i+n]) }
		c.places = append(c.places, place{name: fmt.Sprintf("master-%d", i+1), api: at(0), store: at(1), peer: at(2)})
	}
	if c.admins, err = c.connect(masters, administrator); err != nil {
		return err
	}
	if c.clients, err = c.connect(connections*masters, pki.Subject{User: user}); err != nil {
		return err
	}
	if c.started, err = c.start(ctx); err != nil {
		return err
	}
	if err := c.startComponents(); err != nil {
		return err
	}
	for _, r := range furniture(c.controllers) {
		if err := c.admins[0].do(ctx, r); err != nil {
			return err
		}
	}
	if err := c.awaitAll(ctx, c.clients, post(podsPath+"?dryRun=All", newPod("trial"))); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, rowTimeout)
	defer cancel()
	return c.startNodes(ctx)
}

func (c *cluster) connect(n int, as pki.Subject) ([]*client, error) {
	clients := make([]*client, n)
	for i := range clients {
		config, err := c.local.Kubeconfig("https://"+c.places[i%len(c.places)].api.String(), as)
		if err != nil {
			return nil, err
		}
		if clients[i], err = newClient(config); err != nil {
			return nil, err
		}
	}
	return clients, nil
}

// start measures the time from the start of the first process until every master is ready and has
// the pods in its cache.
func (c *cluster) start(ctx context.Context) (bench.Sample, error) {
	return c.servers.Measure(func() (none bench.Outcome, _ error) {
		begin := time.Now()
		if err := c.startStores(ctx); err != nil {
			return none, err
		}
		for _, p := range c.places {
			if err := c.servers.Start(p.name, c.system.api(c, p)); err != nil {
				return none, err
			}
		}
		for _, path := range []string{"/readyz", "/api/v1/namespaces/default/pods?resourceVersion=0"} {
			if err := c.awaitAll(ctx, c.admins, request{path: path}); err != nil {
				return none, err
			}
		}
		return bench.Outcome{Latencies: []time.Duration{time.Since(begin)}}, nil
	})
}

// startStores returns once the stores listen, because a kube-apiserver that finds no store waits a
// second before it retries.
func (c *cluster) startStores(ctx context.Context) error {
	if c.system.store == nil {
		return nil
	}
	for _, p := range c.places {
		if err := c.servers.Start(p.name+"-store", c.system.store(c, p)); err != nil {
			return err
		}
		err := c.await(ctx, func(ctx context.Context) error {
			conn, err := new(net.Dialer).DialContext(ctx, "tcp", p.store.String())
			if err != nil {
				return err
			}
			return conn.Close()
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// awaitAll returns when a request has succeeded for each of the clients.
func (c *cluster) awaitAll(ctx context.Context, clients []*client, r request) error {
	for _, client := range clients {
		if err := c.await(ctx, func(ctx context.Context) error { return client.do(ctx, r) }); err != nil {
			return err
		}
	}
	return nil
}

// await tries until it succeeds, a server ends or startTimeout is over.
func (c *cluster) await(ctx context.Context, try func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for {
		err := try(ctx)
		if err == nil {
			return nil
		}
		if err := c.servers.Ended(); err != nil {
			return err
		}
		if !wait.For(ctx, 10*time.Millisecond) {
			return errors.Join(context.Cause(ctx), err)
		}
	}
}

// fill creates numbered pods until there are so many.
func (c *cluster) fill(ctx context.Context, pods int) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(32)
	for ; c.pods < pods && ctx.Err() == nil; c.pods++ {
		n := c.pods
		group.Go(func() error { return c.client(n).do(ctx, post(podsPath, newPod(podName(n)))) })
	}
	return group.Wait()
}

// each sends n requests as the administrator, 32 at a time.
func (c *cluster) each(ctx context.Context, n int, make func(int) request) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(32)
	for i := 0; i < n && ctx.Err() == nil; i++ {
		group.Go(func() error { return c.admins[i%len(c.admins)].do(ctx, make(i)) })
	}
	return group.Wait()
}

// poll asks until the response is yes or an error. It pauses for a fiftieth of the time so far, so
// that it neither loads the servers nor adds much to the result.
func (c *cluster) poll(ctx context.Context, done func() (bool, error)) error {
	for begin := time.Now(); ; {
		if ok, err := done(); ok || err != nil {
			return err
		}
		if err := c.servers.Ended(); err != nil {
			return err
		}
		if !wait.For(ctx, 20*time.Millisecond+time.Since(begin)/50) {
			return context.Cause(ctx)
		}
	}
}

// scaled returns a size of a row, divided by Suite.Shrink.
func (c *cluster) scaled(size int) int {
	divisor := max(c.shrink, 1)
	return (size + divisor - 1) / divisor
}

func (c *cluster) client(n int) *client { return c.clients[n%len(c.clients)] }

func (c *cluster) close() (err error) {
	if c.stopNodes != nil {
		err = c.stopNodes()
	}
	if c.control != nil {
		err = errors.Join(err, c.control.close())
	}
	for _, client := range slices.Concat(c.admins, c.clients) {
		client.transport.CloseIdleConnections()
	}
	return errors.Join(err, c.servers.Close())
}
