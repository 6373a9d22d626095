package validation

import (
	"cmp"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/diff"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/api/defaults"
	"github.com/xebec-io/xebec/api/semantic"
)

// PodEphemeralContainers validates an update of the ephemeralcontainers subresource. Containers can
// only be added.
func PodEphemeralContainers(pod, old *corev1.Pod) field.ErrorList {
	errs := append(podCommon(pod), mirrorUpdate(pod, old)...)
	if _, mirror := old.Annotations[corev1.MirrorPodAnnotationKey]; mirror {
		return field.ErrorList{field.Forbidden(field.NewPath(""), "static pods do not support ephemeral containers")}
	}
	path := field.NewPath("spec", "ephemeralContainers")
	is := map[string]*corev1.EphemeralContainer{}
	for i := range pod.Spec.EphemeralContainers {
		is[pod.Spec.EphemeralContainers[i].Name] = &pod.Spec.EphemeralContainers[i]
	}
	for i := range old.Spec.EphemeralContainers {
		was := &old.Spec.EphemeralContainers[i]
		now := is[was.Name]
		switch {
		case now == nil:
			errs = append(errs, field.Forbidden(path, fmt.Sprintf("existing ephemeral containers %q may not be removed\n", was.Name)))
		case !semantic.Equal(was, now):
			errs = append(errs, field.Forbidden(path, fmt.Sprintf("existing ephemeral containers %q may not be changed\n%v", was.Name, diff.Diff(*was, *now))))
		}
	}
	return errs
}

// PodResize validates an update of the resize subresource. Only CPU and memory can change, and no
// request or limit can be removed.
func PodResize(pod, old *corev1.Pod) field.ErrorList {
	errs, path := podCommon(pod), field.NewPath("spec")
	refuse := func(text string) field.ErrorList { return field.ErrorList{field.Forbidden(field.NewPath(""), text)} }

	_, mirror := old.Annotations[corev1.MirrorPodAnnotationKey]
	switch {
	case mirror:
		return refuse("static pods cannot be resized")
	case old.Spec.OS != nil && old.Spec.OS.Name == corev1.Windows:
		return refuse("windows pods cannot be resized")
	}
	if class := defaults.QOSClass(pod); class != old.Status.QOSClass {
		errs = append(errs, field.Invalid(path, pod.Status.QOSClass, "Pod QOS Class may not change as a result of resizing"))
	}
	if !resizable(old) {
		errs = append(errs, field.Forbidden(path, "Pod running on node without support for resize"))
	}

	// Revert the mutable fields; no other difference is allowed.
	rest := pod.Spec.DeepCopy()
	if rest.Resources != nil {
		was := cmp.Or(old.Spec.Resources, &corev1.ResourceRequirements{})
		errs = append(errs, undoResize(path.Child("resources"), "pod-level ", rest.Resources, was)...)
		if !semantic.Equal(rest.Resources, was) {
			errs = append(errs, field.Forbidden(path, "only cpu and memory resources are mutable at pod-level"))
		}
		rest.Resources = old.Spec.Resources
	}
	for _, list := range []struct {
		name    string
		is, was []corev1.Container
	}{{"containers", rest.Containers, old.Spec.Containers}, {"initContainers", rest.InitContainers, old.Spec.InitContainers}} {
		if len(list.is) != len(list.was) {
			return append(errs, field.Forbidden(path, "only cpu and memory resources are mutable"))
		}
		for i := range list.is {
			is, was, at := &list.is[i], &list.was[i], path.Child(list.name).Index(i)
			if is.Name != was.Name {
				errs = append(errs, field.Forbidden(at.Child("name"), list.name+" may not be renamed or reordered on resize"))
				*is = *was
				continue
			}
			refusal := field.Forbidden(path, "only cpu and memory resources are mutable")
			if list.name == "initContainers" {
				refusal = field.Forbidden(at, "only cpu and memory resources for init or sidecar containers are mutable")
				if needsSecondRun(is) && !semantic.Equal(is, was) {
					errs = append(errs, field.Forbidden(at, "non-sidecar init containers with a resize policy of RestartContainer cannot be resized"))
				}
			}
			errs = append(errs, undoResize(at.Child("resources"), "", &is.Resources, &was.Resources)...)
			is.ResizePolicy = was.ResizePolicy
			if !semantic.Equal(is, was) {
				errs = append(errs, refusal)
				*is = *was
			}
		}
	}
	if !semantic.Equal(*rest, old.Spec) {
		errs = append(errs, field.Forbidden(path, "only cpu and memory resources are mutable"))
	}
	return errs
}

// undoResize resets the CPU and memory in is to those in was, and rejects removed requests and
// limits.
func undoResize(path *field.Path, level string, is, was *corev1.ResourceRequirements) field.ErrorList {
	var f errorList
	f.forbiddenIf(lacks(is.Requests, was.Requests), path.Child("requests"), level+"resource requests cannot be removed")
	f.forbiddenIf(lacks(is.Limits, was.Limits), path.Child("limits"), level+"resource limits cannot be removed")
	is.Requests, is.Limits = withoutSize(is.Requests, was.Requests), withoutSize(is.Limits, was.Limits)
	return f.errs
}

// needsSecondRun reports whether a resize would have to restart an init container that is not a
// sidecar.
func needsSecondRun(c *corev1.Container) bool {
	return ptr.Deref(c.RestartPolicy, "") != corev1.ContainerRestartPolicyAlways &&
		slices.ContainsFunc(c.ResizePolicy, func(p corev1.ContainerResizePolicy) bool { return p.RestartPolicy == corev1.RestartContainer })
}

// resizable reports whether the pod's node supports resizing, in which case it reports the
// resources of running containers.
func resizable(pod *corev1.Pod) bool {
	for _, c := range pod.Status.ContainerStatuses {
		if c.State.Running != nil {
			return c.Resources != nil
		}
	}
	return true
}

func lacks(is, was corev1.ResourceList) bool {
	for name := range was {
		if _, ok := is[name]; !ok {
			return true
		}
	}
	return false
}

// withoutSize returns a copy of is with the CPU and memory of was.
func withoutSize(is, was corev1.ResourceList) corev1.ResourceList {
	rest := is.DeepCopy()
	for _, name := range []corev1.ResourceName{corev1.ResourceCPU, corev1.ResourceMemory} {
		delete(rest, name)
		if amount, ok := was[name]; ok {
			if rest == nil {
				rest = corev1.ResourceList{}
			}
			rest[name] = amount
		}
	}
	return rest
}
