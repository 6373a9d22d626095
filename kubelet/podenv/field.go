// Package podenv computes a container's environment variables and downward API values, and expands
// $(NAME) references in commands.
//
// The package does no I/O of its own. It reads ConfigMaps and Secrets through [Sources].
package podenv

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

// Field returns a field of the pod by its path in the downward API, such as metadata.name or
// metadata.labels['app'].
func Field(pod *corev1.Pod, path string) (string, error) {
	if name, key, ok := subscript(path); ok {
		switch name {
		case "metadata.labels":
			return pod.Labels[key], nil
		case "metadata.annotations":
			return pod.Annotations[key], nil
		}
		return "", fmt.Errorf("the downward API has no field %q", path)
	}
	switch path {
	case "metadata.name":
		return pod.Name, nil
	case "metadata.namespace":
		return pod.Namespace, nil
	case "metadata.uid":
		return string(pod.UID), nil
	case "metadata.labels":
		return lines(pod.Labels), nil
	case "metadata.annotations":
		return lines(pod.Annotations), nil
	case "spec.nodeName":
		return pod.Spec.NodeName, nil
	case "spec.serviceAccountName":
		return pod.Spec.ServiceAccountName, nil
	case "status.hostIP":
		return pod.Status.HostIP, nil
	case "status.podIP":
		return pod.Status.PodIP, nil
	case "status.hostIPs":
		var ips []string
		for _, ip := range pod.Status.HostIPs {
			ips = append(ips, ip.IP)
		}
		return strings.Join(ips, ","), nil
	case "status.podIPs":
		var ips []string
		for _, ip := range pod.Status.PodIPs {
			ips = append(ips, ip.IP)
		}
		return strings.Join(ips, ","), nil
	}
	return "", fmt.Errorf("the downward API has no field %q", path)
}

// subscript splits name['key'].
func subscript(path string) (name, key string, ok bool) {
	name, rest, ok := strings.Cut(path, "['")
	if !ok {
		return "", "", false
	}
	key, ok = strings.CutSuffix(rest, "']")
	return name, key, ok
}

// lines formats labels or annotations as sorted key="value" lines, as in downward API files.
func lines(m map[string]string) string {
	var list []string
	for _, key := range slices.Sorted(maps.Keys(m)) {
		list = append(list, fmt.Sprintf("%s=%q", key, m[key]))
	}
	return strings.Join(list, "\n")
}

// Resource returns a container's request or limit in units of the divisor, rounded up. An unset
// limit defaults to the pod's limit, or else to the node's allocatable amount.
func Resource(pod *corev1.Pod, container *corev1.Container, ref *corev1.ResourceFieldSelector, node corev1.ResourceList) (string, error) {
	if ref.ContainerName != "" {
		container = nil
		for _, list := range [][]corev1.Container{pod.Spec.InitContainers, pod.Spec.Containers} {
			for i := range list {
				if list[i].Name == ref.ContainerName {
					container = &list[i]
				}
			}
		}
	}
	if container == nil {
		return "", fmt.Errorf("the pod has no container %q", ref.ContainerName)
	}
	kind, name, _ := strings.Cut(ref.Resource, ".")
	var value resource.Quantity
	switch kind {
	case "limits":
		value = container.Resources.Limits[corev1.ResourceName(name)]
		if value.IsZero() && pod.Spec.Resources != nil {
			value = pod.Spec.Resources.Limits[corev1.ResourceName(name)]
		}
		if value.IsZero() {
			value = node[corev1.ResourceName(name)]
		}
	case "requests":
		value = container.Resources.Requests[corev1.ResourceName(name)]
	default:
		return "", fmt.Errorf("the downward API has no resource %q", ref.Resource)
	}
	if name == string(corev1.ResourceCPU) {
		divisor := int64(1000)
		if !ref.Divisor.IsZero() {
			divisor = max(ref.Divisor.MilliValue(), 1)
		}
		return strconv.FormatInt(ceil(value.MilliValue(), divisor), 10), nil
	}
	divisor := int64(1)
	if !ref.Divisor.IsZero() {
		divisor = max(ref.Divisor.Value(), 1)
	}
	return strconv.FormatInt(ceil(value.Value(), divisor), 10), nil
}

func ceil(value, divisor int64) int64 {
	return int64(math.Ceil(float64(value) / float64(divisor)))
}
