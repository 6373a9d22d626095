// Package link connects a node to the nodes of the other clusters of a federation. It runs in a pod
// on every node, in the host's network namespace.
//
// Each node has a WireGuard tunnel to each node of every other cluster, so there is no gateway that
// could fail or be overloaded. Both ends probe a tunnel all the time. The probes of a node behind NAT
// open the way, and the other end replies to where they came from, so one of the two must be
// reachable.
//
// [Run] reads the peers from the member's own copies of the records, and so needs no hub. It reports
// the node's key and the peers that respond to the member's agent, which decides about endpoints.
package link

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	coreinformers "k8s.io/client-go/informers/core/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/addons/federation/internal/mcs/record"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/kube/informer"
	"github.com/xebec-io/xebec/internal/linux/linkdevice"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	// daemonSet is the one in record.Namespace that runs this package.
	daemonSet = "xebec-link"

	// interval is that of probes, and of repairs to what another program has changed.
	interval       = 2 * time.Second
	requestTimeout = 5 * time.Second
	// reportInterval is how often a report that has not changed is compared with the stored one.
	reportInterval = time.Minute
)

// Config configures a node's links.
type Config struct {
	Client  kubernetes.Interface // of the node's own cluster
	Node    string
	KeyFile string // created if it is missing
	Logger  *slog.Logger
}

type links struct {
	Config
	nodes, clusters cache.SharedIndexInformer
	report          atomic.Pointer[record.Report] // the latest; nil before the first round
}

// Run keeps the links up until ctx ends. Routes and rules stay afterwards, unless the cluster is
// leaving the federation.
func Run(ctx context.Context, c Config) error {
	l := &links{
		Config: c,
		nodes: coreinformers.NewFilteredNodeInformer(c.Client, 0, nil, func(o *metav1.ListOptions) {
			o.FieldSelector = fields.OneTermEqualSelector("metadata.name", c.Node).String()
		}),
		clusters: coreinformers.NewFilteredConfigMapInformer(c.Client, record.Namespace, 0, nil, func(o *metav1.ListOptions) {
			o.LabelSelector = record.Label + "=cluster"
		}),
	}
	group, running := component.WithContext(ctx)
	group.Go(func() error { l.nodes.RunWithContext(running); return nil })
	group.Go(func() error { l.clusters.RunWithContext(running); return nil })
	group.Go(func() error { l.publish(running); return nil })
	group.Go(func() error { return l.maintain(running) })
	if err := group.Wait(); err != nil || !l.uninstalled(context.WithoutCancel(ctx)) {
		return err
	}
	c.Logger.Info("the cluster is leaving the federation; removing the links")
	return linkdevice.Remove()
}

func (l *links) maintain(ctx context.Context) (err error) {
	if !cache.WaitForCacheSync(ctx.Done(), l.nodes.HasSynced, l.clusters.HasSynced) {
		return nil
	}
	device, err := linkdevice.Open(l.KeyFile, l.Logger)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, device.Close()) }()
	health := newHealth(l.storedReport(ctx).Reachable)
	for ctx.Err() == nil {
		next := time.Now().Add(interval)
		report := l.round(device, health)
		if old := l.report.Swap(&report); len(report.Problems) > 0 && (old == nil || !slices.Equal(old.Problems, report.Problems)) {
			l.Logger.Warn("links to other clusters have problems", "problems", report.Problems)
		}
		wait.For(ctx, time.Until(next))
	}
	return nil
}

// round syncs the kernel and probes each peer once.
func (l *links) round(device *linkdevice.Device, h *health) record.Report {
	node := informer.Get[corev1.Node](l.nodes, "", l.Node)
	if node == nil {
		return record.Report{Problems: []string{"the Node does not exist"}}
	}
	networks, err := linkdevice.Networks()
	if err != nil {
		return record.Report{Key: device.PublicKey(), Reachable: h.reachable(), Problems: []string{err.Error()}}
	}
	state, problems := plan(node, uplinkMTU(node), networks, l.records())
	if len(state.Pods.All()) == 0 {
		return record.Report{Problems: problems}
	}
	if err := device.Sync(state); err != nil {
		problems = append(problems, err.Error())
	}
	sizes, err := probe(state)
	if err != nil {
		problems = append(problems, "send probes: "+err.Error())
	}
	for _, p := range h.observe(sizes, state.MTU) {
		l.Logger.Info("link changed", "pods", p, "up", slices.Contains(h.reachable(), p))
	}
	if narrow := h.narrow(); len(narrow) > 0 {
		problems = append(problems, fmt.Sprintf("the path to the pods %s loses packets of %d bytes: lower the node's annotation %s", narrow[0], state.MTU, MTUAnnotation))
	}
	return record.Report{Key: device.PublicKey(), Reachable: h.reachable(), Problems: problems}
}

func (l *links) records() map[string]*record.Cluster {
	clusters := map[string]*record.Cluster{}
	for _, c := range informer.List[corev1.ConfigMap](l.clusters) {
		if r, err := record.Decode(c); err == nil && r.Cluster != nil { // The agent replaces others.
			id, _ := record.ParseID(c.Name)
			clusters[id.Cluster] = r.Cluster
		}
	}
	return clusters
}

// storedReport returns the report of this pod's predecessor, so that a restart does not take all
// remote endpoints out of service.
func (l *links) storedReport(ctx context.Context) record.Report {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	lease, err := l.Client.CoordinationV1().Leases(record.Namespace).Get(ctx, l.Node, metav1.GetOptions{})
	if err != nil {
		return record.Report{}
	}
	return record.ReportIn(lease)
}

// publish stores the report whenever it changes. It has its own goroutine, because the probes keep
// NAT mappings open and must go on while the API is down.
func (l *links) publish(ctx context.Context) {
	var stored string
	var checked time.Time
	for pause := interval / 10; wait.For(ctx, pause); {
		report := l.report.Load()
		if pause = interval / 10; report == nil || report.String() == stored && time.Since(checked) < reportInterval {
			continue
		}
		if err := l.store(ctx, report.String()); err != nil {
			l.Logger.Warn("storing the link report failed, will retry", "err", err)
			stored, pause = "", interval
			continue
		}
		stored, checked = report.String(), time.Now()
	}
}

func (l *links) store(ctx context.Context, report string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	node := informer.Get[corev1.Node](l.nodes, "", l.Node)
	if node == nil {
		return nil
	}
	want := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{
		Name: l.Node, Annotations: map[string]string{record.ReportAnnotation: report},
		OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "Node", Name: l.Node, UID: node.UID}},
	}}
	leases := l.Client.CoordinationV1().Leases(record.Namespace)
	switch have, err := leases.Get(ctx, l.Node, metav1.GetOptions{}); {
	case apierrors.IsNotFound(err):
		_, err = leases.Create(ctx, want, metav1.CreateOptions{})
		return err
	case err != nil || have.Annotations[record.ReportAnnotation] == report:
		return err
	default:
		want.ResourceVersion = have.ResourceVersion
		_, err = leases.Update(ctx, want, metav1.UpdateOptions{})
		return err
	}
}

// uninstalled tells a pod that ends for good from one that is replaced. Without a response from the
// API, it assumes the latter.
func (l *links) uninstalled(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	set, err := l.Client.AppsV1().DaemonSets(record.Namespace).Get(ctx, daemonSet, metav1.GetOptions{})
	if err != nil || set.DeletionTimestamp != nil {
		// The pod's service account and role are deleted with the DaemonSet.
		return err == nil || apierrors.IsNotFound(err) || apierrors.IsForbidden(err) || apierrors.IsUnauthorized(err)
	}
	namespace, err := l.Client.CoreV1().Namespaces().Get(ctx, record.Namespace, metav1.GetOptions{})
	return err == nil && namespace.DeletionTimestamp != nil
}
