//go:build linux && !client

package network

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"sync"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/resourceversion"
	coreinformers "k8s.io/client-go/informers/core/v1"
	networkinginformers "k8s.io/client-go/informers/networking/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/internal/kube/informer"
	"github.com/xebec-io/xebec/internal/kube/nodeview"
	"github.com/xebec-io/xebec/network/internal/policy"
)

// policyView caches what policies depend on. Pods and namespaces are watched from the first policy on.
type policyView struct {
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
	changed chan struct{}

	client                     kubernetes.Interface
	policies, pods, namespaces cache.SharedIndexInformer // the last two are nil at first
}

func startPolicyView(ctx context.Context, client kubernetes.Interface) (*policyView, error) {
	v := &policyView{client: client, changed: make(chan struct{}, 1), policies: networkinginformers.NewNetworkPolicyInformer(client, "", 0, nil)}
	v.ctx, v.cancel = context.WithCancel(ctx)
	return v, start(v, v.policies, func(p *networkingv1.NetworkPolicy) *networkingv1.NetworkPolicy {
		return &networkingv1.NetworkPolicy{ObjectMeta: nodeview.Identity(p), Spec: p.Spec}
	})
}

// start runs an informer that keeps only what trim returns, and signals when that changes.
func start[T any](v *policyView, i cache.SharedIndexInformer, trim func(*T) *T) error {
	transformErr := i.SetTransform(func(object any) (any, error) {
		if typed, ok := object.(*T); ok {
			return trim(typed), nil
		}
		return object, nil
	})
	_, err := informer.Watch(v.ctx, i, func(old, now *T) {
		if old == nil || now == nil || !reflect.DeepEqual(withoutVersion(*old), withoutVersion(*now)) {
			notify(v.changed)
		}
	})
	if err := errors.Join(transformErr, err); err != nil {
		return err
	}
	v.running.Go(func() { i.RunWithContext(v.ctx) })
	v.running.Go(func() {
		if cache.WaitForCacheSync(v.ctx.Done(), i.HasSynced) {
			notify(v.changed)
		}
	})
	return nil
}

func withoutVersion[T any](object T) T {
	any(&object).(metav1.Object).SetResourceVersion("")
	return object
}

func (v *policyView) stop() {
	v.cancel()
	v.running.Wait()
}

// ready reports whether the caches are complete. It starts those that have become necessary.
func (v *policyView) ready() (bool, error) {
	if !v.policies.HasSynced() {
		return false, nil
	}
	if len(v.policies.GetStore().ListKeys()) == 0 {
		return true, nil
	}
	if v.pods == nil {
		v.pods, v.namespaces = coreinformers.NewPodInformer(v.client, "", 0, nil), coreinformers.NewNamespaceInformer(v.client, 0, nil)
		trimNamespace := func(n *corev1.Namespace) *corev1.Namespace {
			return &corev1.Namespace{ObjectMeta: nodeview.Identity(n)}
		}
		if err := errors.Join(start(v, v.pods, nodeview.Pod), start(v, v.namespaces, trimNamespace)); err != nil {
			return false, err
		}
	}
	return v.hasPods(), nil
}

func (v *policyView) hasPods() bool {
	return v.pods != nil && v.pods.HasSynced() && v.namespaces.HasSynced()
}

func (v *policyView) has(live *networkingv1.NetworkPolicy) bool {
	cached, ok, _ := v.policies.GetStore().Get(live)
	return ok && cached.(*networkingv1.NetworkPolicy).ResourceVersion == live.ResourceVersion
}

// current returns the cached version of a pod, or nil. That of a static pod is its mirror pod.
func (v *policyView) current(pod *corev1.Pod) *corev1.Pod {
	cached, ok, _ := v.pods.GetStore().Get(pod)
	if !ok || pod.ResourceVersion != "" && cached.(*corev1.Pod).UID != pod.UID {
		return nil
	}
	return cached.(*corev1.Pod)
}

func (v *policyView) knowsGone(pod *corev1.Pod) bool {
	if !v.hasPods() {
		return false
	}
	now := v.current(pod)
	return now == nil || now.Status.Phase != ""
}

// cluster returns the input for the compiler, or false if there is nothing to enforce. An address
// belongs to the pod that the kubelet has last admitted with it, or else to the newest that reports it.
func (v *policyView) cluster(node string, admitted map[netip.Addr]admission) (policy.Cluster, bool) {
	c := policy.Cluster{Namespaces: map[string]map[string]string{}}
	for _, object := range v.policies.GetStore().List() {
		c.Policies = append(c.Policies, object.(*networkingv1.NetworkPolicy))
	}
	// Without pods, the first policy has arrived just now, and its event causes another compilation.
	if len(c.Policies) == 0 || !v.hasPods() {
		return c, false
	}
	for _, object := range v.namespaces.GetStore().List() {
		n := object.(*corev1.Namespace)
		c.Namespaces[n.Name] = n.Labels
	}
	owners := map[netip.Addr]*corev1.Pod{}
	for _, object := range v.pods.GetStore().List() {
		pod := object.(*corev1.Pod)
		for _, ip := range pod.Status.PodIPs {
			if a, err := netip.ParseAddr(ip.IP); err == nil && (owners[a] == nil || newer(pod, owners[a])) {
				owners[a] = pod
			}
		}
	}
	for a, admission := range admitted {
		if owners[a] = v.current(admission.pod); owners[a] == nil || outdated(owners[a], admission.pod) {
			owners[a] = admission.pod
		}
	}
	pods := map[*corev1.Pod]*policy.Pod{}
	for a, owner := range owners {
		if pods[owner] == nil {
			pods[owner] = policyPod(owner)
		}
		pods[owner].Addresses, pods[owner].Local = append(pods[owner].Addresses, a), owner.Spec.NodeName == node
	}
	c.Pods = slices.Collect(maps.Values(pods))
	return c, true
}

// outdated reports whether the kubelet's watch is ahead of this one. A static pod has no version.
func outdated(cached, admitted *corev1.Pod) bool {
	order, err := resourceversion.CompareResourceVersion(cached.ResourceVersion, admitted.ResourceVersion)
	return err == nil && order < 0
}

func newer(a, b *corev1.Pod) bool {
	return b.CreationTimestamp.Before(&a.CreationTimestamp) || a.CreationTimestamp.Equal(&b.CreationTimestamp) && a.UID > b.UID
}
