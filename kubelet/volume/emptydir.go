package volume

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	resourcehelper "k8s.io/component-helpers/resource"

	"github.com/xebec-io/xebec/internal/linux/mount"
)

// medium returns the function that mounts an emptyDir's file system, or nil for a directory on
// disk.
func medium(pod *corev1.Pod, e *corev1.EmptyDirVolumeSource, node corev1.ResourceList) (func(dir string) error, error) {
	switch {
	case e.Medium == corev1.StorageMediumDefault:
		return nil, nil
	case e.Medium == corev1.StorageMediumMemory:
		return func(dir string) error { return mount.Memory(dir, memorySize(pod, e, node)) }, nil
	case strings.HasPrefix(string(e.Medium), string(corev1.StorageMediumHugePages)):
		size, err := pageSize(pod, e.Medium)
		return func(dir string) error { return mount.HugePages(dir, size) }, err
	}
	return nil, fmt.Errorf("unknown storage medium %q", e.Medium)
}

// memorySize returns the smallest of the volume's size limit, the pod's memory limit and the node's
// allocatable memory, or 0 if none is set.
func memorySize(pod *corev1.Pod, e *corev1.EmptyDirVolumeSource, node corev1.ResourceList) (size int64) {
	limits := []*resource.Quantity{e.SizeLimit, node.Memory()}
	unlimited := func(c corev1.Container) bool { return c.Resources.Limits.Memory().IsZero() }
	if pod.Spec.Resources != nil && !pod.Spec.Resources.Limits.Memory().IsZero() ||
		!slices.ContainsFunc(slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers), unlimited) {
		total := resourcehelper.PodLimits(pod, resourcehelper.PodResourcesOptions{})
		limits = append(limits, total.Memory())
	}
	for _, q := range limits {
		if q != nil && q.Value() > 0 && (size == 0 || q.Value() < size) {
			size = q.Value()
		}
	}
	return size
}

// pageSize returns the huge page size of the medium HugePages or HugePages-SIZE. The pod must
// request pages of that size.
func pageSize(pod *corev1.Pod, medium corev1.StorageMedium) (int64, error) {
	named, err := resource.ParseQuantity(strings.TrimPrefix(string(medium), string(corev1.StorageMediumHugePagesPrefix)))
	if err != nil && medium != corev1.StorageMediumHugePages {
		return 0, fmt.Errorf("medium %s has no valid page size", medium)
	}
	var sizes []int64
	for name := range resourcehelper.PodRequests(pod, resourcehelper.PodResourcesOptions{}) {
		text, huge := strings.CutPrefix(string(name), corev1.ResourceHugePagesPrefix)
		if size, err := resource.ParseQuantity(text); huge && err == nil && (named.IsZero() || size.Equal(named)) {
			sizes = append(sizes, size.Value())
		}
	}
	if len(sizes) != 1 {
		return 0, fmt.Errorf("medium %s needs a request for exactly one matching size of huge pages, and the pod has %d", medium, len(sizes))
	}
	return sizes[0], nil
}
