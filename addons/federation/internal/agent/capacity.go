package agent

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/version"
	coreinformers "k8s.io/client-go/informers/core/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
	resourcehelper "k8s.io/component-helpers/resource"

	api "github.com/xebec-io/xebec/internal/apis/federationapi"
	"github.com/xebec-io/xebec/internal/kube/condition"
	"github.com/xebec-io/xebec/internal/kube/informer"
)

// capacityInterval is how often the capacity is summed, unless the number of ready or open
// nodes changes.
const capacityInterval = 10 * time.Second

// amounts are millicores, bytes and pods.
type amounts [3]int64

func amountsOf(list corev1.ResourceList) amounts {
	return amounts{list.Cpu().MilliValue(), list.Memory().Value(), list.Pods().Value()}
}

func (a amounts) list() corev1.ResourceList {
	return corev1.ResourceList{
		corev1.ResourceCPU:    *resource.NewMilliQuantity(a[0], resource.DecimalSI),
		corev1.ResourceMemory: *resource.NewQuantity(a[1]>>20<<20, resource.BinarySI),
		corev1.ResourcePods:   *resource.NewQuantity(a[2], resource.DecimalSI),
	}
}

// load is all that is cached of a node or a pod: what the node offers, or what the pod requests.
type load struct {
	metav1.ObjectMeta
	amounts
	node        string
	ready, open bool // an open node accepts pods without tolerations
}

func reduceToLoad(item any) (any, error) {
	identity := func(m metav1.ObjectMeta) metav1.ObjectMeta {
		return metav1.ObjectMeta{Name: m.Name, Namespace: m.Namespace, ResourceVersion: m.ResourceVersion}
	}
	switch o := item.(type) {
	case *corev1.Pod:
		l := &load{ObjectMeta: identity(o.ObjectMeta), node: o.Spec.NodeName, amounts: amountsOf(resourcehelper.PodRequests(o, resourcehelper.PodResourcesOptions{}))}
		l.amounts[2] = 1
		return l, nil
	case *corev1.Node:
		return &load{
			ObjectMeta: identity(o.ObjectMeta), amounts: amountsOf(o.Status.Allocatable),
			ready: condition.NodeReady(o),
			open:  !o.Spec.Unschedulable && !slices.ContainsFunc(o.Spec.Taints, func(t corev1.Taint) bool { return t.Effect != corev1.TaintEffectPreferNoSchedule }),
		}, nil
	}
	return item, nil
}

// capacity follows the member's nodes and pods.
type capacity struct{ nodes, pods cache.SharedIndexInformer }

func newCapacity(member kubernetes.Interface) (*capacity, error) {
	c := &capacity{
		nodes: coreinformers.NewNodeInformer(member, 0, nil),
		pods: coreinformers.NewFilteredPodInformer(member, "", 0, nil, func(o *metav1.ListOptions) {
			o.FieldSelector = "status.phase!=Succeeded,status.phase!=Failed"
		}),
	}
	return c, errors.Join(c.nodes.SetTransform(reduceToLoad), c.pods.SetTransform(reduceToLoad))
}

func (c *capacity) run(ctx context.Context) error {
	var both sync.WaitGroup
	both.Go(func() { c.nodes.RunWithContext(ctx) })
	both.Go(func() { c.pods.RunWithContext(ctx) })
	both.Wait()
	return nil
}

func (c *capacity) count() (nodes, ready, open int) {
	for _, node := range informer.List[load](c.nodes) {
		if nodes++; node.ready {
			ready++
		}
		if node.open {
			open++
		}
	}
	return nodes, ready, open
}

// sum counts the nodes that are ready and open. Pods that wait for a node count as if they had one.
func (c *capacity) sum() (allocatable, free amounts) {
	counted := map[string]bool{"": true}
	for _, node := range informer.List[load](c.nodes) {
		if node.ready && node.open {
			counted[node.Name] = true
			for i, n := range node.amounts {
				allocatable[i] += n
			}
		}
	}
	free = allocatable
	for _, pod := range informer.List[load](c.pods) {
		if counted[pod.node] {
			for i, n := range pod.amounts {
				free[i] = max(free[i]-n, 0)
			}
		}
	}
	return allocatable, free
}

// reporter returns the step that keeps the member's Report up to date during one session.
func (a *agent) reporter(c *capacity) func(context.Context) error {
	var sent api.ReportSpec
	var summed time.Time
	var wasOpen int
	return func(ctx context.Context) error {
		if !cache.WaitForCacheSync(ctx.Done(), c.nodes.HasSynced, c.pods.HasSynced) {
			return errors.New("the member's nodes and pods cannot be listed")
		}
		nodes, ready, open := c.count()
		if nodes == sent.Nodes && ready == sent.ReadyNodes && open == wasOpen && time.Since(summed) < capacityInterval {
			return nil
		}
		version, err := a.version(ctx)
		if err != nil {
			return err
		}
		allocatable, free := c.sum()
		next := api.ReportSpec{Kubernetes: version, Nodes: nodes, ReadyNodes: ready, Allocatable: allocatable.list(), Free: free.list()}
		if !equality.Semantic.DeepEqual(next, sent) {
			reports := a.federation.Reports(a.namespace)
			report, err := reports.Get(ctx, api.AgentName, metav1.GetOptions{})
			if err != nil {
				return err
			}
			joined := report.Spec // the rest is written by join and leave
			report.Spec = next
			report.Spec.ClusterID, report.Spec.Ranges, report.Spec.Leaving = joined.ClusterID, joined.Ranges, joined.Leaving
			if _, err := reports.Update(ctx, report, metav1.UpdateOptions{}); err != nil {
				return err
			}
		}
		sent, summed, wasOpen = next, time.Now(), open
		return nil
	}
}

func (a *agent) version(ctx context.Context) (string, error) {
	var info version.Info
	data, err := a.member.Discovery().RESTClient().Get().AbsPath("/version").DoRaw(ctx)
	if err == nil {
		err = json.Unmarshal(data, &info)
	}
	return info.GitVersion, err
}
