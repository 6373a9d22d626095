package diagnose

import (
	"fmt"
	"path"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// minMemory is less than the runtime needs to start any container, in bytes.
const minMemory = 1 << 20

// usualPath stands in for the PATH of an image, which the API does not show.
var usualPath = []string{"/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"}

// startFailure explains a container that the kubelet or the runtime could not start.
func (q *inquiry) startFailure(c container, reason, message string) []*cause {
	f := Finding{Object: q.workloadOf(c.pod), Next: edit(q.workloadOf(c.pod))}
	switch {
	case containsAny(message, "runAsNonRoot", "non-root policy"):
		f.Code, f.Cause = "RunsAsRoot", fmt.Sprintf("Container %s must not run as root, but no other numeric user is set.", c.Name)
	case reason == "CreateContainerConfigError": // the kubelet's message has names, but no values
		f.Code, f.Cause = "ContainerConfigInvalid", fmt.Sprintf("The kubelet cannot configure container %s.", c.Name)
	case strings.Contains(message, "exec: ") && containsAny(message, "executable file not found", "no such file or directory"):
		f.Code, f.Cause = "CommandNotFound", c.commandNotFound(programIn(message))
	case strings.Contains(message, "exec: ") && strings.Contains(message, "permission denied"):
		f.Code, f.Cause = "CommandNotExecutable", c.commandNotExecutable(programIn(message))
	default:
		f.Code, f.Cause = "StartFailed", fmt.Sprintf("The runtime cannot start container %s.", c.Name)
	}
	if reason != "CreateContainerConfigError" {
		message = q.redact(c.pod, message)
	}
	f.Evidence = []string{about(c.pod, reason, message)}
	return q.certain(f)
}

// programIn returns the program that the runtime's error quotes. It may hold a Secret's value, so
// it must not become part of a cause.
func programIn(message string) string {
	_, rest, _ := strings.Cut(message, `exec: "`)
	program, _, _ := strings.Cut(rest, `"`)
	return program
}

func (c container) commandNotFound(program string) string {
	if strings.Contains(program, " ") {
		return fmt.Sprintf("The command of container %s is not found, and has a space in its name. A program and its arguments must be separate items.", c.Name)
	}
	if m := c.mountOver(program); m != nil {
		return fmt.Sprintf("The command of container %s is not found, and volume %s is mounted at %s, where it hides the image's files.", c.Name, m.Name, m.MountPath)
	}
	return fmt.Sprintf("The command of container %s does not exist in image %s.", c.Name, c.Image)
}

func (c container) commandNotExecutable(program string) string {
	text := fmt.Sprintf("The command of container %s is not executable for its user.", c.Name)
	if m := c.mountOver(program); m != nil && slices.ContainsFunc(c.pod.Spec.Volumes, func(v corev1.Volume) bool {
		return v.Name == m.Name && (v.ConfigMap != nil || v.Secret != nil || v.Projected != nil)
	}) {
		text += fmt.Sprintf(" The files of volume %s need a defaultMode such as 0555.", m.Name)
	}
	return text
}

// mountOver returns the innermost mount over a place where the runtime looks for a program, or nil.
func (c container) mountOver(program string) (mount *corev1.VolumeMount) {
	directories := usualPath
	if path.IsAbs(program) {
		directories = []string{"/"}
	} else if strings.Contains(program, "/") {
		directories = []string{c.WorkingDir}
	}
	for i, m := range c.VolumeMounts {
		covers := slices.ContainsFunc(directories, func(directory string) bool {
			return strings.HasPrefix(path.Join(directory, program)+"/", path.Clean(m.MountPath)+"/")
		})
		if covers && (mount == nil || len(m.MountPath) > len(mount.MountPath)) {
			mount = &c.VolumeMounts[i]
		}
	}
	return mount
}

// tinyMemoryLimit explains a limit with the wrong unit. The runtime's errors for it vary, and can
// be about the sandbox.
func (q *inquiry) tinyMemoryLimit(pod *corev1.Pod) []*cause {
	for _, c := range containerSpecs(&pod.Spec) {
		limit := c.Resources.Limits[corev1.ResourceMemory]
		runs := slices.ContainsFunc(containerStatuses(pod), func(s corev1.ContainerStatus) bool { return s.Name == c.Name && s.State.Running != nil })
		if !runs && limit.Sign() > 0 && limit.CmpInt64(minMemory) < 0 {
			return q.certain(Finding{
				Code: "MemoryLimitTooLow", Object: q.workloadOf(pod), Next: edit(q.workloadOf(pod)),
				Cause:    fmt.Sprintf("Container %s cannot start with a memory limit of %s, which is less than 1Mi.", c.Name, &limit),
				Evidence: []string{"a quantity without a unit is in bytes, and m means a thousandth of a byte"},
			})
		}
	}
	return nil
}
