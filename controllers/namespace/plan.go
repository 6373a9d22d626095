// Package namespace deletes all objects in a terminating namespace, and reports in the namespace's
// conditions what still blocks its deletion.
package namespace

import (
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// content is what remains of one resource after its objects were deleted.
type content struct {
	resource   schema.GroupVersionResource
	left       int
	finalizers map[string]int // on how many objects
	err        error
}

// empty reports whether nothing is left and nothing is unknown.
func empty(found []content, discovery error) bool {
	return discovery == nil && !slices.ContainsFunc(found, func(c content) bool { return c.left > 0 || c.err != nil })
}

// describe returns the namespace's conditions, with the types and reasons of Kubernetes.
func describe(old []corev1.NamespaceCondition, found []content, discovery error, now time.Time) []corev1.NamespaceCondition {
	var failures, remaining, finalizing []string
	for _, c := range found {
		if c.err != nil {
			failures = append(failures, c.err.Error())
		}
		if c.left > 0 {
			remaining = append(remaining, fmt.Sprintf("%s has %d resource instances", c.resource.GroupResource(), c.left))
		}
	}
	counts := map[string]int{}
	for _, c := range found {
		for name, n := range c.finalizers {
			counts[name] += n
		}
	}
	for name, n := range counts {
		finalizing = append(finalizing, fmt.Sprintf("%s in %d resource instances", name, n))
	}
	slices.Sort(remaining)
	slices.Sort(finalizing)

	conditions := slices.Clone(old)
	set := func(kind corev1.NamespaceConditionType, problem bool, reason, message, okReason, okMessage string) {
		c := corev1.NamespaceCondition{Type: kind, Status: corev1.ConditionFalse, Reason: okReason, Message: okMessage, LastTransitionTime: metav1.NewTime(now)}
		if problem {
			c.Status, c.Reason, c.Message = corev1.ConditionTrue, reason, message
		}
		i := slices.IndexFunc(conditions, func(c corev1.NamespaceCondition) bool { return c.Type == kind })
		if i < 0 {
			conditions = append(conditions, c)
			return
		}
		if conditions[i].Status == c.Status {
			c.LastTransitionTime = conditions[i].LastTransitionTime
		}
		conditions[i] = c
	}
	set(corev1.NamespaceDeletionDiscoveryFailure, discovery != nil,
		"DiscoveryFailed", fmt.Sprintf("Discovery failed for some groups: %v", discovery),
		"ResourcesDiscovered", "All resources successfully discovered")
	set(corev1.NamespaceDeletionContentFailure, len(failures) > 0,
		"ContentDeletionFailed", fmt.Sprintf("Failed to delete all resource types, %d remaining: %s", len(failures), strings.Join(failures, ", ")),
		"ContentDeleted", "All content successfully deleted, may be waiting on finalization")
	set(corev1.NamespaceContentRemaining, len(remaining) > 0,
		"SomeResourcesRemain", "Some resources are remaining: "+strings.Join(remaining, ", "),
		"ContentRemoved", "All content successfully removed")
	set(corev1.NamespaceFinalizersRemaining, len(finalizing) > 0,
		"SomeFinalizersRemain", "Some content in the namespace has finalizers remaining: "+strings.Join(finalizing, ", "),
		"ContentHasNoFinalizers", "All content-preserving finalizers finished")
	return conditions
}

// pollInterval returns the time until the next pass over a namespace that has been terminating for so
// long. A pass makes a request for every resource, so it backs off for a namespace that is stuck.
func pollInterval(terminating time.Duration) time.Duration {
	return min(max(time.Second, terminating/30), 30*time.Second)
}
