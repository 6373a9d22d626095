package defaults

import (
	corev1 "k8s.io/api/core/v1"
)

// Pod sets the defaults of a pod. A few apply only to pods and not to pod templates: requests
// default to limits, and with hostNetwork, host ports default to container ports.
func Pod(pod *corev1.Pod) {
	spec := &pod.Spec
	if grace := spec.TerminationGracePeriodSeconds; grace != nil && *grace < 0 {
		spec.TerminationGracePeriodSeconds = new(int64(1))
	}
	for c := range containers(spec) {
		requestLimits(&c.Resources)
		if spec.HostNetwork {
			for i := range c.Ports {
				set(&c.Ports[i].HostPort, c.Ports[i].ContainerPort)
			}
		}
	}
	setNew(&spec.EnableServiceLinks, corev1.DefaultEnableServiceLinks)
	podSpec(spec)
	podIPs(&pod.Status)
}

// PodTemplate sets the defaults of the template of a workload.
func PodTemplate(template *corev1.PodTemplateSpec) {
	podSpec(&template.Spec)
}

func podSpec(spec *corev1.PodSpec) {
	// serviceAccount is the deprecated name of serviceAccountName. Old clients read it, so the two
	// are kept equal.
	set(&spec.ServiceAccountName, spec.DeprecatedServiceAccount)
	spec.DeprecatedServiceAccount = spec.ServiceAccountName

	set(&spec.DNSPolicy, corev1.DNSClusterFirst)
	set(&spec.RestartPolicy, corev1.RestartPolicyAlways)
	set(&spec.SchedulerName, corev1.DefaultSchedulerName)
	setNew(&spec.SecurityContext, corev1.PodSecurityContext{})
	setNew(&spec.TerminationGracePeriodSeconds, corev1.DefaultTerminationGracePeriodSeconds)
	quantities(spec.Overhead)
	if spec.Resources != nil {
		quantities(spec.Resources.Limits)
		quantities(spec.Resources.Requests)
	}

	for i := range spec.Volumes {
		volume(&spec.Volumes[i])
	}
	for i := range spec.InitContainers {
		container(&spec.InitContainers[i])
	}
	for i := range spec.Containers {
		container(&spec.Containers[i])
	}
	for i := range spec.EphemeralContainers {
		// The two types have the same fields; upstream defines one by conversion from the other,
		// too.
		container((*corev1.Container)(&spec.EphemeralContainers[i].EphemeralContainerCommon))
	}
}

// containers yields the init containers and the containers of a pod.
func containers(spec *corev1.PodSpec) func(yield func(*corev1.Container) bool) {
	return func(yield func(*corev1.Container) bool) {
		for _, list := range [][]corev1.Container{spec.InitContainers, spec.Containers} {
			for i := range list {
				if !yield(&list[i]) {
					return
				}
			}
		}
	}
}

// requestLimits defaults each missing request to its limit.
func requestLimits(r *corev1.ResourceRequirements) {
	if r.Limits == nil {
		return
	}
	if r.Requests == nil {
		r.Requests = corev1.ResourceList{}
	}
	for name, limit := range r.Limits {
		if _, ok := r.Requests[name]; !ok {
			r.Requests[name] = limit.DeepCopy()
		}
	}
}

// podIPs keeps podIP and podIPs in sync. podIP wins, because old kubelets know only that field.
func podIPs(status *corev1.PodStatus) {
	switch {
	case status.PodIP == "" && len(status.PodIPs) > 0:
		status.PodIP = status.PodIPs[0].IP
	case status.PodIP != "" && (len(status.PodIPs) == 0 || status.PodIPs[0].IP != status.PodIP):
		status.PodIPs = []corev1.PodIP{{IP: status.PodIP}}
	}
}
