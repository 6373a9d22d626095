package plugins

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	configv1 "k8s.io/kube-scheduler/config/v1"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/scheduler/framework"
)

const resourcesFitName = "NodeResourcesFit"

// resourcesFit keeps the requests on a node within its allocatable resources, and scores nodes by
// how full they would be.
func resourcesFit(args configv1.NodeResourcesFitArgs) framework.Plugin {
	ignored := func(name corev1.ResourceName) bool {
		group, _, _ := strings.Cut(string(name), "/")
		return isExtended(name) && (slices.Contains(args.IgnoredResources, string(name)) || slices.Contains(args.IgnoredResourceGroups, group))
	}
	strategy := ptr.Deref(args.ScoringStrategy, configv1.ScoringStrategy{})
	return framework.Plugin{
		Name:   resourcesFitName,
		Weight: 1,
		Wakes:  framework.NodeAdded | framework.NodeResources | framework.PodGone,
		Filter: func(pod *framework.Pod, cluster *framework.Snapshot) func(*framework.Node) []string {
			var deviceBacked []corev1.ResourceName
			for name := range pod.Requests.Others {
				if cluster.DeviceBacked != nil && cluster.DeviceBacked(name) {
					deviceBacked = append(deviceBacked, name)
				}
			}
			return func(node *framework.Node) (reasons []string) {
				want, have, taken := &pod.Requests, &node.Allocatable, &node.Requested
				if taken.Pods+1 > have.Pods {
					reasons = append(reasons, "Too many pods")
				}
				// A pod without a request fits on an overcommitted node too.
				if want.MilliCPU > 0 && want.MilliCPU > have.MilliCPU-taken.MilliCPU {
					reasons = append(reasons, "Insufficient cpu")
				}
				if want.Memory > 0 && want.Memory > have.Memory-taken.Memory {
					reasons = append(reasons, "Insufficient memory")
				}
				if want.Ephemeral > 0 && want.Ephemeral > have.Ephemeral-taken.Ephemeral {
					reasons = append(reasons, "Insufficient ephemeral-storage")
				}
				for name, amount := range want.Others {
					if have.Others[name] == 0 && slices.Contains(deviceBacked, name) {
						continue // the DynamicResources plugin decides
					}
					if amount > 0 && amount > have.Others[name]-taken.Others[name] && !ignored(name) {
						reasons = append(reasons, fmt.Sprintf("Insufficient %v", name))
					}
				}
				return reasons
			}
		},
		Score: func(pod *framework.Pod, _ *framework.Snapshot, nodes []*framework.Node) []int64 {
			scores := make([]int64, len(nodes))
			var usages []usage
			for i, node := range nodes {
				usages = appendUsages(usages[:0], strategy.Resources, &pod.Weight, &node.Weighed, &node.Allocatable)
				scores[i] = allocationScore(&strategy, usages)
			}
			return scores
		},
	}
}

// isExtended reports whether name is an extended resource, such as example.com/gpu.
func isExtended(name corev1.ResourceName) bool {
	return strings.Contains(string(name), "/") && !strings.Contains(string(name), corev1.ResourceDefaultNamespacePrefix)
}

func checkResourcesFit(args configv1.NodeResourcesFitArgs) error {
	for _, name := range args.IgnoredResources {
		if !isExtended(corev1.ResourceName(name)) || len(validation.IsQualifiedName(name)) > 0 {
			return fmt.Errorf("ignoredResources: %q is not an extended resource, such as example.com/gpu", name)
		}
	}
	for _, group := range args.IgnoredResourceGroups {
		if len(validation.IsDNS1123Subdomain(group)) > 0 {
			return fmt.Errorf("ignoredResourceGroups: %q is not a domain, such as example.com", group)
		}
	}
	if args.ScoringStrategy != nil {
		if err := checkStrategy(*args.ScoringStrategy); err != nil {
			return fmt.Errorf("scoringStrategy: %w", err)
		}
	}
	return nil
}
