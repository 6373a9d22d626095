package admission

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/version"
	"k8s.io/component-helpers/nodedeclaredfeatures"
	resourcehelper "k8s.io/component-helpers/resource"

	"github.com/xebec-io/xebec/internal/release"
)

// taintNewNode keeps pods off a new node until the node lifecycle controller has seen it ready.
func taintNewNode(_ context.Context, a *Attributes, _ Cluster) error {
	spec := &a.Object.(*corev1.Node).Spec
	taint := corev1.Taint{Key: corev1.TaintNodeNotReady, Effect: corev1.TaintEffectNoSchedule}
	if !slices.ContainsFunc(spec.Taints, func(t corev1.Taint) bool { return t.MatchTaint(&taint) }) {
		spec.Taints = append(spec.Taints, taint)
	}
	return nil
}

// copyTopology copies the zone and region labels of a node to a pod when the pod is bound to it.
func copyTopology(ctx context.Context, a *Attributes, cluster Cluster) error {
	var name string
	switch o := a.Object.(type) {
	case *corev1.Pod:
		name = o.Spec.NodeName
	case *corev1.Binding:
		name = o.Target.Name
	}
	if name == "" {
		return nil
	}
	node, err := cluster.Get(ctx, corev1.Resource("nodes"), "", name)
	if err != nil || node == nil {
		return err
	}
	for _, key := range []string{corev1.LabelTopologyZone, corev1.LabelTopologyRegion} {
		if value, ok := node.GetLabels()[key]; ok {
			a.Object.SetLabels(labels.Merge(a.Object.GetLabels(), labels.Set{key: value}))
		}
	}
	return nil
}

// changedOnNode returns the pod if the request changes the spec of a bound pod, and otherwise nil.
func changedOnNode(a *Attributes) *corev1.Pod {
	if pod, ok := a.Object.(*corev1.Pod); ok && pod.Spec.NodeName != "" && pod.Generation != a.Old.GetGeneration() {
		return pod
	}
	return nil
}

func nodeOf(ctx context.Context, a *Attributes, cluster Cluster, pod *corev1.Pod) (*corev1.Node, error) {
	found, err := cluster.Get(ctx, corev1.Resource("nodes"), "", pod.Spec.NodeName)
	node, ok := found.(*corev1.Node)
	if err == nil && !ok {
		err = forbidden(a, "node %q not found", pod.Spec.NodeName)
	}
	return node, err
}

// checkNodeFeatures rejects a pod update that needs features which its node has not declared.
func checkNodeFeatures(ctx context.Context, a *Attributes, cluster Cluster) error {
	pod := changedOnNode(a)
	if pod == nil {
		return nil
	}
	info := func(p *corev1.Pod) *nodedeclaredfeatures.PodInfo {
		return &nodedeclaredfeatures.PodInfo{Spec: &p.Spec, Status: &p.Status}
	}
	features := nodedeclaredfeatures.DefaultFramework
	needed, err := features.InferForPodUpdate(info(a.Old.(*corev1.Pod)), info(pod), version.MustParse(release.Kubernetes))
	if err != nil || needed.IsEmpty() {
		return err
	}
	node, err := nodeOf(ctx, a, cluster, pod)
	if err != nil {
		return err
	}
	match, err := features.MatchNode(needed, node)
	if err != nil || match.IsMatch {
		return err
	}
	missing := strings.Join(match.UnsatisfiedRequirements, ", ")
	return forbidden(a, "pod update requires features %s which are not available on node %q", missing, node.Name)
}

// checkResizeFits rejects a resize that exceeds the allocatable resources of the pod's node.
func checkResizeFits(ctx context.Context, a *Attributes, cluster Cluster) error {
	pod := changedOnNode(a)
	if pod == nil || a.Subresource != "resize" {
		return nil
	}
	node, err := nodeOf(ctx, a, cluster, pod)
	if err != nil {
		return err
	}
	because := func(cause metav1.CauseType, rejection *apierrors.StatusError) error {
		rejection.ErrStatus.Details.Causes = []metav1.StatusCause{{Type: cause}}
		return rejection
	}
	if system := cmp.Or(node.Labels[corev1.LabelOSStable], "linux"); system != "linux" {
		return because("UnsupportedPlatform", forbidden(a, "pod resize is only supported on linux nodes, node %q is %q", node.Name, system))
	}
	wanted := resourcehelper.PodRequests(pod, resourcehelper.PodResourcesOptions{})
	var short []string
	for name, unit := range map[corev1.ResourceName]resource.Scale{corev1.ResourceCPU: resource.Milli, corev1.ResourceMemory: 0} {
		if want, has := wanted[name], node.Status.Allocatable[name]; want.Cmp(has) > 0 {
			short = append(short, fmt.Sprintf("%s, requested: %d, allocatable: %d", name, want.ScaledValue(unit), has.ScaledValue(unit)))
		}
	}
	if len(short) == 0 {
		return nil
	}
	slices.Sort(short)
	return because("NodeCapacity", forbidden(a, "node didn't have enough allocatable resources: %s", strings.Join(short, "; ")))
}
