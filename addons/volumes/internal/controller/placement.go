package controller

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	scheduling "k8s.io/component-helpers/scheduling/corev1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
	"k8s.io/klog/v2"

	"github.com/xebec-io/xebec/internal/abridge"
	"github.com/xebec-io/xebec/internal/kube/condition"
	"github.com/xebec-io/xebec/internal/kube/storageclass"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

// place returns the node for a copy of v in v.class: wanted, if that is given. With stay, the volume's
// own node comes first, and otherwise it is left out.
//
// The others are ranked by rendezvous hashing of the namespace and the present node. The claims of
// one pod thus get the same node, and a node cannot attract data by reporting a huge disk.
func (c *controller) place(ctx context.Context, v volume, wanted string, stay bool) (string, error) {
	nodes, err := c.k.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return "", err
	}
	pods, err := c.podsOf(ctx, v.claim, "")
	if err != nil {
		return "", err
	}
	rank := func(n corev1.Node) uint64 {
		if n.Name == v.node() {
			return 0
		}
		return xxhash.Sum64String(v.claim.Namespace + "/" + v.node() + "/" + n.Name)
	}
	slices.SortFunc(nodes.Items, func(a, b corev1.Node) int { return cmp.Compare(rank(a), rank(b)) })
	var reasons []string
	for _, node := range nodes.Items {
		if wanted != "" && node.Name != wanted {
			continue
		}
		reason := misfit(&node, v, pods)
		if node.Name == v.node() && !stay {
			reason = "has the volume already"
		} else if reason == "" {
			if reason, err = c.lacksRoom(ctx, node.Name, v); reason == "" {
				return node.Name, err
			}
		}
		reasons = append(reasons, node.Name+" "+reason)
	}
	if len(reasons) == 0 {
		return "", rejectf("there is no node %q: see `kubectl get nodes`", wanted)
	}
	return "", rejectf("no node can take the volume: %s", abridge.Names(reasons))
}

// misfit returns why the pods could not use a volume on a node, or "".
func misfit(node *corev1.Node, v volume, pods []corev1.Pod) string {
	switch {
	case !condition.NodeReady(node):
		return "is not ready"
	case node.Spec.Unschedulable:
		return "is cordoned"
	case !storageclass.Allows(v.class.AllowedTopologies, node.Labels):
		return "is outside the allowedTopologies of class " + v.class.Name
	}
	if len(pods) == 0 && node.Name != v.node() {
		pods = make([]corev1.Pod, 1) // A later pod may tolerate nothing.
	}
	for _, pod := range pods {
		if matches, _ := nodeaffinity.GetRequiredNodeAffinity(&pod).Match(node); !matches {
			return "does not match the node selector or affinity of pod " + pod.Name
		}
		repels := func(t *corev1.Taint) bool { return t.Effect != corev1.TaintEffectPreferNoSchedule }
		if taint, found := scheduling.FindMatchingUntoleratedTaint(klog.Background(), node.Spec.Taints, pod.Spec.Tolerations, repels, false); found {
			return "has the taint " + taint.Key
		}
	}
	return ""
}

// lacksRoom leaves a node that has not reported on a new class yet to its driver's own check.
func (c *controller) lacksRoom(ctx context.Context, node string, v volume) (reason string, _ error) {
	report, err := c.k.StorageV1().CSIStorageCapacities(metav1.NamespaceSystem).Get(ctx, volumeid.CapacityName(node, v.class.Name), metav1.GetOptions{})
	if err != nil {
		return "", ignoreNotFound(err)
	}
	if free := cmp.Or(report.Capacity, &resource.Quantity{}); free.IsZero() && v.class.Parameters["pool"] != "" {
		return "has no mounted pool " + v.class.Parameters["pool"] + " with free space", nil
	} else if free.Cmp(*v.size()) < 0 {
		return fmt.Sprintf("has %s of the needed %s free for class %s", free, v.size(), v.class.Name), nil
	}
	return "", nil
}
