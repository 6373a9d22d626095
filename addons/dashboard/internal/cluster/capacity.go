package cluster

import (
	"context"
	"encoding/json"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/pager"
	resourcehelper "k8s.io/component-helpers/resource"

	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/internal/kube/condition"
)

// Capacity compares what the nodes have with what pods request and use.
type Capacity struct {
	Nodes      int    `json:"nodes"`
	ReadyNodes int    `json:"readyNodes"`
	Pods       int    `json:"pods"` // that have not ended
	ReadyPods  int    `json:"readyPods"`
	Total      Amount `json:"total"` // zero for a namespace
	Requested  Amount `json:"requested"`
	// Used is nil if the resource metrics API is off, down or forbidden.
	Used *Amount `json:"used,omitempty"`
}

// Amount is an amount of resources.
type Amount struct {
	CPU    float64 `json:"cpu"`    // cores
	Memory float64 `json:"memory"` // bytes
}

func (a *Amount) add(list corev1.ResourceList) {
	a.CPU += list.Cpu().AsApproximateFloat64()
	a.Memory += list.Memory().AsApproximateFloat64()
}

// Capacity sums up a namespace, or the cluster if namespace is empty.
func (c *Client) Capacity(ctx context.Context, namespace string) (*Capacity, error) {
	return c.capacity.get(ctx, namespace, 2*time.Second, func() (*Capacity, error) {
		sum := &Capacity{Used: c.totalUsage(ctx, namespace)}
		pods := pager.New(func(ctx context.Context, options metav1.ListOptions) (runtime.Object, error) {
			return c.typed.CoreV1().Pods(namespace).List(ctx, options)
		})
		pods.PageBufferSize = 1
		err := pods.EachListItem(ctx, metav1.ListOptions{FieldSelector: "status.phase!=Succeeded,status.phase!=Failed"}, func(o runtime.Object) error {
			sum.addPod(o.(*corev1.Pod))
			return nil
		})
		if err != nil || namespace != "" {
			return sum, err
		}
		nodes, err := c.typed.CoreV1().Nodes().List(ctx, metav1.ListOptions{ResourceVersion: "0"})
		if err != nil {
			return sum, ignoreHidden(err)
		}
		for i := range nodes.Items {
			sum.addNode(&nodes.Items[i])
		}
		return sum, nil
	})
}

func (sum *Capacity) addPod(pod *corev1.Pod) {
	sum.Pods++
	if condition.PodReady(pod) {
		sum.ReadyPods++
	}
	if pod.Spec.NodeName != "" {
		sum.Requested.add(resourcehelper.PodRequests(pod, resourcehelper.PodResourcesOptions{}))
	}
}

func (sum *Capacity) addNode(node *corev1.Node) {
	sum.Nodes++
	if condition.NodeReady(node) {
		sum.ReadyNodes++
	}
	sum.Total.add(node.Status.Allocatable)
}

func (c *Client) totalUsage(ctx context.Context, namespace string) *Amount {
	resource := "nodes"
	if namespace != "" {
		resource = "pods"
	}
	usage := c.Usage(ctx, resource, namespace, "")
	if usage == nil {
		return nil
	}
	total := &Amount{}
	for _, used := range usage {
		total.CPU += used.CPU
		total.Memory += used.Memory
	}
	return total
}

// Usage returns what the "pods" or "nodes" that match a label selector use, or nil if the resource
// metrics API is off, down or forbidden. It reads v1beta1, which a stock metrics-server also serves.
func (c *Client) Usage(ctx context.Context, resource, namespace, selector string) map[types.NamespacedName]Amount {
	request := c.REST().Get().AbsPath("/apis/metrics.k8s.io/v1beta1").NamespaceIfScoped(namespace, resource == "pods").Resource(resource).Param("labelSelector", selector)
	type measured struct{ Usage corev1.ResourceList }
	var list struct {
		Items []struct {
			measured
			Metadata   types.NamespacedName
			Containers []measured
		}
	}
	body, err := request.MaxRetries(0).Timeout(5 * time.Second).DoRaw(ctx)
	if err != nil || json.Unmarshal(body, &list) != nil {
		return nil
	}
	usage := map[types.NamespacedName]Amount{}
	for _, item := range list.Items {
		var used Amount
		used.add(item.Usage)
		for _, container := range item.Containers {
			used.add(container.Usage)
		}
		usage[item.Metadata] = used
	}
	return usage
}

// Masters returns the masters with their own reports.
func (c *Client) Masters(ctx context.Context) ([]clusterapi.Master, error) {
	return clusterapi.Masters(ctx, c.typed)
}
