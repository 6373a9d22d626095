// Package nodestatus maintains a node's Node object and its Lease.
//
// [Node.Run] registers the node, and registers it again if it is deleted. It renews the Lease, and
// writes the status when it changes. All of the status but the addresses is up to [Config.Status].
package nodestatus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/kube/condition"
	"github.com/xebec-io/xebec/internal/kube/informer"
	"github.com/xebec-io/xebec/internal/kube/nodeaddress"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	statusInterval = 10 * time.Second // how often the status is computed
	// heartbeatInterval is how often an unchanged status is written. The Lease signals liveness.
	heartbeatInterval = 5 * time.Minute
	notReadyInterval  = 250 * time.Millisecond

	apiTimeout = 30 * time.Second
	firstRetry = 200 * time.Millisecond
	maxRetry   = 10 * time.Second
)

// annotationControllerAttach tells the attach/detach controller to attach the node's volumes.
const annotationControllerAttach = "volumes.kubernetes.io/controller-managed-attach-detach"

// Config describes a node.
type Config struct {
	Client  kubernetes.Interface
	Name    string
	Labels  map[string]string
	Taints  []corev1.Taint // applied only when the Node object is created
	PodCIDR string         // optional

	Addresses         []netip.Addr // the primary one first
	ExternalAddresses []netip.Addr // optional
	ProviderID        string       // optional; applied only if the Node object has none
	// CloudController leaves the addresses to one, and taints a new Node object for it.
	CloudController bool
	// BehindNAT puts the gateways of the pod CIDRs in the place of Addresses.
	BehindNAT bool

	// Status updates the stored status in place. It leaves alone what other components have set.
	Status func(context.Context, *corev1.NodeStatus) error
	// Changed is called when Object has changed. It must not block.
	Changed func(old, object *corev1.Node)

	Logger *slog.Logger
}

// Node manages one Node object.
type Node struct {
	Config
	refresh chan struct{} // capacity 1; asks for a status update
	object  atomic.Pointer[corev1.Node]
}

// New returns a Node. It starts nothing.
func New(c Config) *Node {
	labels := map[string]string{corev1.LabelHostname: c.Name, corev1.LabelOSStable: "linux", corev1.LabelArchStable: runtime.GOARCH}
	maps.Copy(labels, c.Labels)
	c.Labels = labels
	taint := corev1.Taint{Key: nodeaddress.Uninitialized, Value: "true", Effect: corev1.TaintEffectNoSchedule}
	if c.CloudController && !slices.ContainsFunc(c.Taints, func(t corev1.Taint) bool { return t.MatchTaint(&taint) }) {
		c.Taints = append(slices.Clone(c.Taints), taint)
	}
	n := &Node{Config: c, refresh: make(chan struct{}, 1)}
	n.object.Store(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: c.Name, Labels: labels}})
	return n
}

// Run registers the node and keeps its object up to date until ctx is done.
func (n *Node) Run(ctx context.Context) error {
	backoff := wait.Backoff{First: firstRetry, Max: maxRetry}
	for {
		err := n.register(ctx)
		if err == nil {
			break
		}
		n.Logger.Warn("node registration failed, will retry", "err", err)
		if !backoff.Wait(ctx) {
			return nil
		}
	}
	n.Logger.Info("node registered", "node", n.Name)

	factory := informers.NewSharedInformerFactoryWithOptions(n.Client, 0, informers.WithTweakListOptions(func(o *metav1.ListOptions) {
		o.FieldSelector = fields.OneTermEqualSelector("metadata.name", n.Name).String()
	}))
	_, err := informer.Watch(ctx, factory.Core().V1().Nodes().Informer(), func(_, object *corev1.Node) {
		if object != nil {
			n.Changed(n.object.Swap(object), object)
		}
	})
	if err != nil {
		return fmt.Errorf("watch the node: %w", err)
	}
	defer informer.Start(ctx, factory)()

	g, ctx := component.WithContext(ctx)
	g.Go(func() error { return n.keepLease(ctx) })
	g.Go(func() error { return n.keepStatus(ctx) })
	return g.Wait()
}

// Object returns the last known Node object. Until the API server has sent one, it has only the
// name and the configured labels, and no UID. The caller must not modify it.
func (n *Node) Object() *corev1.Node { return n.object.Load() }

// CheckProviderID returns an error if the Node object has another provider ID than Config.
func (n *Node) CheckProviderID() error {
	if has := n.Object().Spec.ProviderID; has != "" && n.ProviderID != "" && has != n.ProviderID {
		return fmt.Errorf("the provider ID cannot change from %s to %s: drain the node and delete its Node object", has, n.ProviderID)
	}
	return nil
}

// Refresh makes Run update the status without waiting for the next interval.
func (n *Node) Refresh() {
	select {
	case n.refresh <- struct{}{}:
	default:
	}
}

// Flush writes the status once. It is for a last update after Run has returned.
func (n *Node) Flush(ctx context.Context) error {
	_, _, err := n.writeStatus(ctx, false)
	return err
}

func (n *Node) register(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	nodes := n.Client.CoreV1().Nodes()
	old, err := nodes.Get(ctx, n.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		object := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: n.Name}, Spec: corev1.NodeSpec{Taints: n.Taints}}
		n.configure(object)
		if err := n.updateStatus(ctx, object); err != nil {
			return err
		}
		_, err = nodes.Create(ctx, object, metav1.CreateOptions{})
		return err
	}
	if err != nil {
		return err
	}
	if old, err = n.dropFormerAddresses(ctx, old); err != nil {
		return err
	}
	object := old.DeepCopy()
	n.configure(object)
	if equality.Semantic.DeepEqual(old, object) {
		return nil
	}
	_, err = nodes.Update(ctx, object, metav1.UpdateOptions{})
	return err
}

// configure applies the settings that also an existing Node object gets.
func (n *Node) configure(object *corev1.Node) {
	for key, value := range n.Labels {
		metav1.SetMetaDataLabel(&object.ObjectMeta, key, value)
	}
	metav1.SetMetaDataAnnotation(&object.ObjectMeta, annotationControllerAttach, "true")
	n.annotateAddresses(object)
	object.Spec.ProviderID = cmp.Or(object.Spec.ProviderID, n.ProviderID)
	if object.Spec.PodCIDR == "" && n.PodCIDR != "" {
		object.Spec.PodCIDR, object.Spec.PodCIDRs = n.PodCIDR, []string{n.PodCIDR}
	}
}

func (n *Node) updateStatus(ctx context.Context, object *corev1.Node) error {
	object.Status.Addresses = n.addresses(object, object.Status.Addresses)
	return n.Status(ctx, &object.Status)
}

// keepStatus periodically computes the status, and writes it if it changed or a heartbeat is due.
func (n *Node) keepStatus(ctx context.Context) error {
	var written time.Time
	for {
		wrote, ready, err := n.writeStatus(ctx, time.Since(written) >= heartbeatInterval)
		if apierrors.IsNotFound(err) {
			err = errors.Join(errors.New("the Node object was deleted; registering again"), n.register(ctx))
		}
		if err != nil && ctx.Err() == nil {
			n.Logger.Warn("node status update failed", "err", err)
		}
		if wrote {
			written = time.Now()
		}
		interval := statusInterval
		if !ready || err != nil {
			interval = notReadyInterval
		}
		select {
		case <-ctx.Done():
			return nil
		case <-n.refresh:
		case <-time.After(interval):
		}
	}
}

func (n *Node) writeStatus(ctx context.Context, heartbeat bool) (wrote, ready bool, err error) {
	// A hung file system or a deadlock would ignore the context's timeout.
	defer component.Busy(ctx, 4*apiTimeout)()
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	nodes := n.Client.CoreV1().Nodes()
	for {
		object, err := nodes.Get(ctx, n.Name, metav1.GetOptions{ResourceVersion: "0"})
		if apierrors.IsNotFound(err) { // The API server's cache may not have a new node yet.
			object, err = nodes.Get(ctx, n.Name, metav1.GetOptions{})
		}
		if err != nil {
			return false, false, err
		}
		old := object.Status.DeepCopy()
		if err := n.updateStatus(ctx, object); err != nil {
			return false, false, err
		}
		ready := condition.NodeReady(object)
		if !heartbeat && sameStatus(old, &object.Status) {
			return false, ready, nil
		}
		_, err = nodes.UpdateStatus(ctx, object, metav1.UpdateOptions{})
		if !apierrors.IsConflict(err) || !wait.For(ctx, firstRetry) {
			return err == nil, ready, err
		}
	}
}

// sameStatus reports whether two statuses are equal, ignoring heartbeat times.
func sameStatus(a, b *corev1.NodeStatus) bool {
	a, b = a.DeepCopy(), b.DeepCopy()
	for _, s := range []*corev1.NodeStatus{a, b} {
		for i := range s.Conditions {
			s.Conditions[i].LastHeartbeatTime = metav1.Time{}
		}
	}
	return equality.Semantic.DeepEqual(a, b)
}

// SetCondition adds or replaces a condition. Its transition time changes only when its status does.
func SetCondition(s *corev1.NodeStatus, kind corev1.NodeConditionType, status bool, reason, message string) {
	now := metav1.Now()
	c := corev1.NodeCondition{
		Type: kind, Status: corev1.ConditionFalse, Reason: reason, Message: message, LastHeartbeatTime: now, LastTransitionTime: now,
	}
	if status {
		c.Status = corev1.ConditionTrue
	}
	for i := range s.Conditions {
		if old := &s.Conditions[i]; old.Type == kind {
			if old.Status == c.Status {
				c.LastTransitionTime = old.LastTransitionTime
			}
			*old = c
			return
		}
	}
	s.Conditions = append(s.Conditions, c)
}
