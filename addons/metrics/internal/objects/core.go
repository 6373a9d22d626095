package objects

import (
	"strconv"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
)

func pod(s series, p *corev1.Pod) {
	creator := ptr.Deref(metav1.GetControllerOfNoCopy(p), metav1.OwnerReference{})
	s.info("info", "host_ip", p.Status.HostIP, "pod_ip", p.Status.PodIP, "node", p.Spec.NodeName, "created_by_kind", creator.Kind,
		"created_by_name", creator.Name, "priority_class", p.Spec.PriorityClassName, "host_network", strconv.FormatBool(p.Spec.HostNetwork))
	s.owners(p)
	s.objectLabels(p)
	s.time("start_time", p.Status.StartTime)
	s.oneOf("status_phase", "phase", string(p.Status.Phase), "Pending", "Running", "Succeeded", "Failed", "Unknown")
	for _, c := range p.Status.Conditions {
		switch {
		case c.Type == corev1.PodReady:
			s.condition("status_ready", "condition", c.Status)
		case c.Type == corev1.PodScheduled && c.Status == corev1.ConditionFalse:
			s.info("status_unschedulable")
		}
	}
	for _, v := range p.Spec.Volumes {
		if v.PersistentVolumeClaim != nil {
			s.info("spec_volumes_persistentvolumeclaims_info", "volume", v.Name, "persistentvolumeclaim", v.PersistentVolumeClaim.ClaimName)
		}
	}
	containers(s, "container_", p, p.Spec.Containers, p.Status.ContainerStatuses)
	containers(s, "init_container_", p, p.Spec.InitContainers, p.Status.InitContainerStatuses)
}

func containers(s series, prefix string, p *corev1.Pod, specs []corev1.Container, statuses []corev1.ContainerStatus) {
	s.prefix += prefix
	for _, c := range specs {
		s := s.with("container", c.Name, "node", p.Spec.NodeName)
		s.resources("resource_requests", c.Resources.Requests)
		s.resources("resource_limits", c.Resources.Limits)
	}
	for _, c := range statuses {
		s := s.with("container", c.Name)
		s.info("info", "image", c.Image, "image_id", c.ImageID, "container_id", c.ContainerID)
		s.flag("status_ready", c.Ready)
		s.count("status_restarts_total", c.RestartCount)
		s.flag("status_running", c.State.Running != nil)
		s.flag("status_waiting", c.State.Waiting != nil)
		s.flag("status_terminated", c.State.Terminated != nil)
		if w := c.State.Waiting; w != nil {
			s.info("status_waiting_reason", "reason", w.Reason)
		}
		if t := c.State.Terminated; t != nil {
			s.info("status_terminated_reason", "reason", t.Reason)
		}
		if t := c.LastTerminationState.Terminated; t != nil {
			s.info("status_last_terminated_reason", "reason", t.Reason)
		}
	}
}

func node(s series, n *corev1.Node) {
	i := n.Status.NodeInfo
	s.info("info", "kernel_version", i.KernelVersion, "os_image", i.OSImage, "container_runtime_version", i.ContainerRuntimeVersion,
		"kubelet_version", i.KubeletVersion, "pod_cidr", n.Spec.PodCIDR)
	s.flag("spec_unschedulable", n.Spec.Unschedulable)
	for _, t := range n.Spec.Taints {
		s.info("spec_taint", "key", t.Key, "value", t.Value, "effect", string(t.Effect))
	}
	s.resources("status_capacity", n.Status.Capacity)
	s.resources("status_allocatable", n.Status.Allocatable)
	for _, c := range n.Status.Conditions {
		s.with("condition", string(c.Type)).condition("status_condition", "status", c.Status)
	}
}

func namespace(s series, n *corev1.Namespace) {
	s.oneOf("status_phase", "phase", string(n.Status.Phase), "Active", "Terminating")
}

func service(s series, v *corev1.Service) {
	s.info("info", "cluster_ip", v.Spec.ClusterIP, "external_name", v.Spec.ExternalName)
	s.info("spec_type", "type", string(v.Spec.Type))
}

func claim(s series, c *corev1.PersistentVolumeClaim) {
	s.info("info", "storageclass", ptr.Deref(c.Spec.StorageClassName, ""), "volumename", c.Spec.VolumeName)
	s.oneOf("status_phase", "phase", string(c.Status.Phase), "Pending", "Bound", "Lost")
	s.value("resource_requests_storage_bytes", c.Spec.Resources.Requests.Storage().AsApproximateFloat64())
}

func volume(s series, v *corev1.PersistentVolume) {
	s.info("info", "storageclass", v.Spec.StorageClassName)
	s.oneOf("status_phase", "phase", string(v.Status.Phase), "Pending", "Available", "Bound", "Released", "Failed")
	s.value("capacity_bytes", v.Spec.Capacity.Storage().AsApproximateFloat64())
}
