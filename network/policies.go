//go:build linux && !client

package network

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/internal/kube/nodeview"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/network/internal/policy"
)

const (
	// policyPause is the least time between two compilations, unless a pod waits for one.
	policyPause = 100 * time.Millisecond
	// admitTimeout bounds Admit, and freshTimeout its part that needs the API.
	admitTimeout = 30 * time.Second
	freshTimeout = 2 * time.Second
	// keepAdmitted is how long a pod counts as local without the API knowing it.
	keepAdmitted = time.Minute
)

// Policies enforces NetworkPolicy for the pods on the node's bridge.
//
// While the cluster has no policy, there are no rules, and pods are not watched. Otherwise the rules
// drop the packets of every pod that they do not know, so a delay never lets a forbidden packet
// through. [Policies.Admit] makes a new pod known before its containers start.
type Policies struct {
	client kubernetes.Interface
	node   string
	off    bool
	log    *slog.Logger
	urgent chan struct{} // signaled when a pod waits

	mu       sync.Mutex
	admitted map[netip.Addr]admission // the kubelet's word, which is newer than the pods' statuses
	view     *policyView              // nil unless Run is running
	next     *compilation             // the one that has not read admitted yet
}

type admission struct {
	pod *corev1.Pod
	at  time.Time
}

// compilation is one pass from the caches to the kernel. err may be read when done is closed.
type compilation struct {
	done chan struct{}
	err  error
}

// NewPolicies returns the enforcer of a node. It uses Client, NodeName, Mode and Logger. In the mode
// None it does nothing, because policies are then the job of the CNI plugin.
func NewPolicies(c Config) *Policies {
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return &Policies{
		client: c.Client, node: c.NodeName, off: c.Mode == None, log: c.Logger, urgent: make(chan struct{}, 1),
		admitted: map[netip.Addr]admission{}, next: &compilation{done: make(chan struct{})},
	}
}

// Run keeps the rules up to date until ctx ends, and leaves them in force. It may be called again.
func (p *Policies) Run(ctx context.Context) (err error) {
	kernel, err := policy.Open(podLink)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, kernel.Close()) }()
	if p.off {
		if err = kernel.Clear(); err == nil {
			<-ctx.Done()
		}
		return err
	}
	view, err := startPolicyView(ctx, p.client)
	if err != nil {
		return err
	}
	defer view.stop()
	p.setView(view)
	defer p.setView(nil)

	check := time.NewTicker(checkInterval)
	defer check.Stop()
	for due := true; ; {
		if due {
			if err := watched(ctx, func() error { return p.compile(view, kernel) }); err != nil {
				return err
			}
			due = false
		}
		select {
		case <-ctx.Done():
			return nil
		case <-p.urgent:
			due = true
		case <-check.C:
			due = !kernel.Intact()
		case <-view.changed:
			due = true
			select {
			case <-time.After(policyPause):
			case <-p.urgent:
			}
		}
	}
}

func (p *Policies) setView(v *policyView) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.view = v
}

// compile does nothing until the caches are complete, so the rules of an earlier process stay.
func (p *Policies) compile(view *policyView, kernel *policy.Kernel) error {
	p.mu.Lock()
	// The lock orders this check after the admissions, and so after the policies that they awaited.
	if ready, err := view.ready(); !ready {
		p.mu.Unlock()
		return err
	}
	maps.DeleteFunc(p.admitted, func(_ netip.Addr, a admission) bool { return time.Since(a.at) > keepAdmitted && view.knowsGone(a.pod) })
	admitted, this := maps.Clone(p.admitted), p.next
	p.next = &compilation{done: make(chan struct{})}
	p.mu.Unlock()

	defer close(this.done)
	if cluster, enforce := view.cluster(p.node, admitted); enforce {
		this.err = kernel.Apply(policy.Compile(cluster))
	} else {
		this.err = kernel.Clear()
	}
	return this.err
}

// Admit returns when the policies are in force for a pod that has just got its addresses. That
// includes a policy which was created right before the pod, if a master answers in time.
func (p *Policies) Admit(ctx context.Context, pod *corev1.Pod, addresses []netip.Addr) error {
	if p.off {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, admitTimeout)
	defer cancel()
	// A static pod must start without a master. The rules of an earlier process drop its packets.
	static := pod.ResourceVersion == ""
	if !static {
		p.awaitPolicies(ctx, pod.Namespace)
	}
	p.mu.Lock()
	for _, a := range addresses {
		p.admitted[a] = admission{nodeview.Pod(pod), time.Now()}
	}
	next, view := p.next, p.view
	p.mu.Unlock()
	notify(p.urgent)
	if static && (view == nil || !view.policies.HasSynced()) {
		return nil
	}
	select {
	case <-next.done:
		return next.err
	case <-ctx.Done():
		return fmt.Errorf("the node has not read the cluster's network policies (%w): check that a master is reachable, and upgraded before the nodes", ctx.Err())
	}
}

// awaitPolicies waits until the cache has the policies that a namespace has now. If that takes too
// long, the pod starts under the policies that are known.
func (p *Policies) awaitPolicies(ctx context.Context, namespace string) {
	ctx, cancel := context.WithTimeout(ctx, freshTimeout)
	defer cancel()
	backoff := wait.Backoff{First: time.Millisecond, Max: freshTimeout}
	for {
		live, err := p.client.NetworkingV1().NetworkPolicies(namespace).List(ctx, metav1.ListOptions{})
		if err != nil {
			p.log.Warn("pod starts with cached network policies", "namespace", namespace, "err", err)
			return
		}
		if p.hasCached(live.Items) || !backoff.Wait(ctx) {
			return
		}
	}
}

func (p *Policies) hasCached(live []networkingv1.NetworkPolicy) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range live {
		if p.view == nil || !p.view.has(&live[i]) {
			return false
		}
	}
	return true
}
