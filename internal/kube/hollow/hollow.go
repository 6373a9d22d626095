// Package hollow simulates many nodes in one process, to measure a control plane.
//
// Each has connections and identities of its own, and sends what a real node sends: the same watches,
// a readiness check of every master each second, a Lease every 10 s, the node's status every 5
// minutes, and for each pod its tokens, events and status changes. Pods become ready at once and run
// until they are deleted. No container runs, so the traffic of add-ons is missing.
package hollow

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
)

// Label marks hollow nodes. It is also the key of their taint.
const Label = "xebec.io/hollow"

const (
	// The pods' addresses have room for this many.
	maxNodes, maxPodsPerNode = 100_000, 1000

	concurrentStarts = 32
	callTimeout      = 30 * time.Second
)

// Config describes the nodes.
type Config struct {
	// Masters has one entry per master, whose user may impersonate nodes. The nodes are spread over
	// them, and move to the next one when a request fails.
	Masters []*rest.Config
	Nodes   int
	Prefix  string // of the nodes' names
	MaxPods int
	Taint   bool // keep off the pods that do not tolerate Label
	Keep    bool // leave the Node objects at the end
	// KubeletOnly leaves out the proxy, the network and the readiness checks, which differ in Kubernetes.
	KubeletOnly bool
	Logger      *slog.Logger
}

// Run registers the nodes and runs them until ctx ends.
func Run(ctx context.Context, cfg Config) error {
	if cfg.Nodes < 1 || cfg.Nodes > maxNodes || cfg.MaxPods < 1 || cfg.MaxPods > maxPodsPerNode {
		return fmt.Errorf("choose 1 to %d nodes, with 1 to %d pods each", maxNodes, maxPodsPerNode)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var running errgroup.Group
	starting, startup := errgroup.WithContext(ctx)
	starting.SetLimit(concurrentStarts)
	log, ready := &throttledLog{logger: cfg.Logger}, make(readiness, len(cfg.Masters))
	registered := make([]*node, cfg.Nodes)
	for i := 0; i < cfg.Nodes && startup.Err() == nil; i++ {
		starting.Go(func() error {
			n, err := newNode(&cfg, i, log, ready)
			if err == nil {
				err = n.register(ctx)
			}
			if err == nil {
				registered[i] = n
				running.Go(func() error { n.run(ctx); return nil })
			}
			return err
		})
	}
	err := starting.Wait()
	if ctx.Err() != nil {
		err = nil
	} else if err == nil {
		cfg.Logger.Info("hollow nodes registered", "nodes", cfg.Nodes)
		<-ctx.Done()
	}
	cancel()
	err = errors.Join(err, running.Wait())
	if !cfg.Keep {
		err = errors.Join(err, deleteNodes(context.WithoutCancel(ctx), cfg.Masters, registered))
	}
	return err
}

func deleteNodes(ctx context.Context, masters []*rest.Config, nodes []*node) error {
	var admins []kubernetes.Interface
	for _, master := range masters {
		config := rest.CopyConfig(master)
		config.QPS, config.Timeout = -1, callTimeout
		client, err := kubernetes.NewForConfig(config)
		if err != nil {
			return err
		}
		admins = append(admins, client)
	}
	deleting, ctx := errgroup.WithContext(ctx)
	deleting.SetLimit(concurrentStarts)
	for _, n := range nodes {
		if n == nil {
			continue
		}
		deleting.Go(func() error {
			err := admins[int(n.master.Load())%len(admins)].CoreV1().Nodes().Delete(ctx, n.name, metav1.DeleteOptions{})
			if err != nil && !apierrors.IsNotFound(err) {
				return fmt.Errorf("delete node %s: %w; remove the rest with: kubectl delete nodes -l %s", n.name, err, Label)
			}
			return nil
		})
	}
	return deleting.Wait()
}

// throttledLog writes one warning per second, since all nodes tend to fail together.
type throttledLog struct {
	logger *slog.Logger
	second atomic.Int64
}

func (l *throttledLog) warn(node string, err error) {
	if now := time.Now().Unix(); l.second.Swap(now) != now {
		l.logger.Warn("a hollow node's request failed, will retry", "node", node, "err", err)
	}
}
