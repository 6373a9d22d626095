package cluster

import (
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
)

// A pod that fits nowhere is told why, and gets its node when there is one.
func TestUnschedulable(t *testing.T) {
	c := start(t)
	c.node("small", "1")
	pod := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: "big"},
		Spec: corev1.PodSpec{Containers: []corev1.Container{{
			Name: "app", Image: "app", Resources: corev1.ResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("2")}},
		}}},
	}
	api := c.CoreV1().Pods("default")
	if _, err := api.Create(c.ctx, pod, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	const want = "0/1 nodes are available: 1 Insufficient cpu. preemption: 0/1 nodes are available: 1 Preemption is not helpful for scheduling."
	c.await("condition PodScheduled", func() (bool, any) {
		p, err := api.Get(c.ctx, "big", metav1.GetOptions{})
		if err != nil {
			return false, err
		}
		for _, condition := range p.Status.Conditions {
			if condition.Type == corev1.PodScheduled && condition.Reason == corev1.PodReasonUnschedulable && condition.Message == want {
				return true, nil
			}
		}
		return false, p.Status.Conditions
	})
	c.await("event FailedScheduling", func() (bool, any) {
		events, err := c.CoreV1().Events("default").List(c.ctx, metav1.ListOptions{})
		if err != nil {
			return false, err
		}
		for _, e := range events.Items {
			if e.Reason == "FailedScheduling" && e.InvolvedObject.Name == "big" && e.Message == want {
				return true, nil
			}
		}
		return false, len(events.Items)
	})
	c.node("large", "4")
	c.await("the pod runs", func() (bool, any) {
		p, err := api.Get(c.ctx, "big", metav1.GetOptions{})
		if err != nil {
			return false, err
		}
		return p.Spec.NodeName == "large" && p.Status.Phase == corev1.PodRunning, p.Status
	})
}

// When a node becomes unreachable, its pods are replaced on another one. Every node has a pod range
// of its own.
func TestLostNode(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		unplug := c.node("goes", "4")
		d := newDeployment("web", "web:1", 2)
		for _, taint := range []string{corev1.TaintNodeUnreachable, corev1.TaintNodeNotReady} {
			d.Spec.Template.Spec.Tolerations = append(d.Spec.Template.Spec.Tolerations,
				corev1.Toleration{Key: taint, Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoExecute, TolerationSeconds: ptr.To[int64](0)})
		}
		if _, err := c.AppsV1().Deployments("default").Create(c.ctx, d, metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
		c.rolledOut("web")
		c.node("stays", "4")
		ranges := map[string]string{}
		c.await("pod ranges", func() (bool, any) {
			nodes, err := c.CoreV1().Nodes().List(c.ctx, metav1.ListOptions{})
			if err != nil {
				return false, err
			}
			for _, n := range nodes.Items {
				if n.Spec.PodCIDR != "" {
					ranges[n.Spec.PodCIDR] = n.Name
				}
			}
			return len(ranges) == 2, ranges
		})
		for r := range ranges {
			if !strings.HasPrefix(r, "10.244.") || !strings.HasSuffix(r, ".0/24") {
				t.Errorf("a node has the pod range %s", r)
			}
		}

		unplug()
		c.await("both pods run on the other node", func() (bool, any) {
			running := 0
			for _, p := range c.pods("web") {
				if p.Spec.NodeName == "stays" && p.Status.Phase == corev1.PodRunning {
					running++
				}
			}
			return running == 2, running
		})
		node, err := c.CoreV1().Nodes().Get(c.ctx, "goes", metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		for _, condition := range node.Status.Conditions {
			if condition.Type == corev1.NodeReady && condition.Status != corev1.ConditionUnknown {
				t.Errorf("the silent node is %s=%s", condition.Type, condition.Status)
			}
		}
	})
}

// After a relist, an informer reports a pod that was deleted and recreated as one update.
func TestSchedulerForgetsPodReplacedDuringRelist(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		const manifest = "metadata: {name: a}\nspec: {containers: [{name: c, image: i, resources: {requests: {cpu: 1}}}]}"
		c.node("one", "1")
		c.create(podsPath, manifest)
		time.Sleep(time.Second)
		resume := c.master.stall("pods")
		c.delete(podsPath + "/a")
		c.holds(podsPath)
		c.create(podsPath, manifest)
		c.master.breakWatches("pods", true)
		resume()
		time.Sleep(time.Minute)
		c.expect(podsPath+"/a", "spec.nodeName", "one")
	})
}
