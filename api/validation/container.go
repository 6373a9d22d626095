package validation

import (
	"fmt"
	"reflect"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

// podContainers validates the containers of a pod, individually and against each other.
func podContainers(path *field.Path, spec *corev1.PodSpec, known volumeSet) (errs field.ErrorList) {
	if len(spec.Containers) == 0 {
		errs = append(errs, field.Required(path.Child("containers"), ""))
	}
	for at, c := range containers(path, spec) {
		errs = append(errs, container(at, c, spec, known)...)
	}

	names := map[string]bool{}
	unique := func(at *field.Path, name string) {
		if names[name] {
			errs = append(errs, field.Duplicate(at.Child("name"), name))
		}
		names[name] = name != ""
	}
	list, hostPorts := path.Child("containers"), map[string]bool{}
	for i := range spec.Containers {
		c := &spec.Containers[i]
		unique(list.Index(i), c.Name)
		errs = append(errs, probes(list.Index(i), c, spec)...)
		errs = append(errs, restartPolicy(list.Index(i), c)...)
		errs = append(errs, uniqueHostPorts(list.Index(i), c, hostPorts)...)
	}
	list = path.Child("initContainers")
	for i := range spec.InitContainers {
		c := &spec.InitContainers[i]
		unique(list.Index(i), c.Name)
		errs = append(errs, initContainer(list.Index(i), c, spec)...)
		// They run one after the other.
		errs = append(errs, uniqueHostPorts(list.Index(i), c, map[string]bool{})...)
	}
	return append(errs, ephemeralContainers(path.Child("ephemeralContainers"), spec, names)...)
}

// container validates the fields that all types of container have.
func container(path *field.Path, c *corev1.Container, spec *corev1.PodSpec, known volumeSet) (errs field.ErrorList) {
	if c.Name == "" {
		errs = append(errs, field.Required(path.Child("name"), ""))
	} else {
		errs = append(errs, dnsLabel(path.Child("name"), c.Name)...)
	}
	errs = append(errs, required(path.Child("image"), c.Image)...)
	errs = append(errs, oneOf(path.Child("terminationMessagePolicy"), c.TerminationMessagePolicy,
		corev1.TerminationMessageReadFile, corev1.TerminationMessageFallbackToLogsOnError)...)
	errs = append(errs, pullPolicy(path.Child("imagePullPolicy"), c.ImagePullPolicy)...)
	errs = append(errs, containerPorts(path.Child("ports"), c.Ports)...)
	errs = append(errs, environment(path, c, spec)...)
	errs = append(errs, volumeMounts(path.Child("volumeMounts"), c, known)...)
	errs = append(errs, volumeDevices(path.Child("volumeDevices"), c, known)...)
	errs = append(errs, resources(path.Child("resources"), &c.Resources, containerResource, spec.ResourceClaims)...)
	errs = append(errs, resizePolicy(path.Child("resizePolicy"), c.ResizePolicy, spec.RestartPolicy)...)
	return append(errs, containerSecurity(path.Child("securityContext"), c.SecurityContext, spec)...)
}

func pullPolicy(path *field.Path, p corev1.PullPolicy) field.ErrorList {
	return oneOf(path, p, corev1.PullAlways, corev1.PullIfNotPresent, corev1.PullNever)
}

func containerPorts(path *field.Path, ports []corev1.ContainerPort) (errs field.ErrorList) {
	names := map[string]bool{}
	for i, p := range ports {
		at := path.Index(i)
		if p.Name != "" {
			e := invalid(at.Child("name"), p.Name, validation.IsValidPortName(p.Name))
			if names[p.Name] && len(e) == 0 {
				e = append(e, field.Duplicate(at.Child("name"), p.Name))
			}
			names[p.Name] = true
			errs = append(errs, e...)
		}
		if p.ContainerPort == 0 {
			errs = append(errs, field.Required(at.Child("containerPort"), ""))
		} else {
			errs = append(errs, port(at.Child("containerPort"), p.ContainerPort)...)
		}
		if p.HostPort != 0 {
			errs = append(errs, port(at.Child("hostPort"), p.HostPort)...)
		}
		errs = append(errs, protocol(at.Child("protocol"), p.Protocol)...)
	}
	return errs
}

func uniqueHostPorts(path *field.Path, c *corev1.Container, taken map[string]bool) (errs field.ErrorList) {
	for i, p := range c.Ports {
		if p.HostPort == 0 {
			continue
		}
		key := fmt.Sprintf("%s/%s/%d", p.Protocol, p.HostIP, p.HostPort)
		if taken[key] {
			errs = append(errs, field.Duplicate(path.Child("ports").Index(i).Child("hostPort"), key))
		}
		taken[key] = true
	}
	return errs
}

func initContainer(path *field.Path, c *corev1.Container, spec *corev1.PodSpec) (errs field.ErrorList) {
	errs = restartPolicy(path, c)
	if c.RestartPolicy != nil && *c.RestartPolicy == corev1.ContainerRestartPolicyAlways {
		// A sidecar lives as long as the containers.
		return append(errs, probes(path, c, spec)...)
	}
	const message = "may not be set for init containers without restartPolicy=Always"
	for _, f := range []struct {
		name string
		set  bool
	}{
		{"lifecycle", c.Lifecycle != nil}, {"livenessProbe", c.LivenessProbe != nil},
		{"readinessProbe", c.ReadinessProbe != nil}, {"startupProbe", c.StartupProbe != nil},
	} {
		if f.set {
			errs = append(errs, field.Forbidden(path.Child(f.name), message))
		}
	}
	for i, p := range c.ResizePolicy {
		if p.RestartPolicy == corev1.RestartContainer {
			errs = append(errs, field.Invalid(path.Child("resizePolicy").Index(i).Child("restartPolicy"), p.RestartPolicy,
				"must not be set to 'RestartContainer' for non-sidecar initContainers"))
		}
	}
	return errs
}

// ephemeralContainers validates a pod's ephemeral containers. names holds the names of its other
// containers.
func ephemeralContainers(path *field.Path, spec *corev1.PodSpec, names map[string]bool) (errs field.ErrorList) {
	target := map[string]bool{}
	for name, ok := range names {
		target[name] = ok
	}
	for i := range spec.EphemeralContainers {
		c, at := &spec.EphemeralContainers[i], path.Index(i)
		if names[c.Name] {
			errs = append(errs, field.Duplicate(at.Child("name"), c.Name))
		}
		names[c.Name] = true
		if c.TargetContainerName != "" && !target[c.TargetContainerName] {
			errs = append(errs, field.NotFound(at.Child("targetContainerName"), c.TargetContainerName))
		}
		const message = "cannot be set for an Ephemeral Container"
		for _, f := range []struct {
			name string
			set  bool
		}{
			{"ports", c.Ports != nil}, {"resources", !reflect.ValueOf(c.Resources).IsZero()}, {"resizePolicy", c.ResizePolicy != nil},
			{"restartPolicy", c.RestartPolicy != nil}, {"restartPolicyRules", c.RestartPolicyRules != nil},
			{"livenessProbe", c.LivenessProbe != nil}, {"readinessProbe", c.ReadinessProbe != nil}, {"startupProbe", c.StartupProbe != nil},
			{"lifecycle", c.Lifecycle != nil},
		} {
			if f.set {
				errs = append(errs, field.Forbidden(at.Child(f.name), message))
			}
		}
		for j, m := range c.VolumeMounts {
			mount := at.Child("volumeMounts").Index(j)
			if m.SubPath != "" {
				errs = append(errs, field.Forbidden(mount.Child("subPath"), message))
			}
			if m.SubPathExpr != "" {
				errs = append(errs, field.Forbidden(mount.Child("subPathExpr"), message))
			}
		}
	}
	return errs
}

const (
	maxRestartRules = 20
	maxExitCodes    = 255
)

func restartPolicy(path *field.Path, c *corev1.Container) (errs field.ErrorList) {
	if c.RestartPolicy != nil {
		errs = append(errs, supportedValue(path.Child("restartPolicy"), *c.RestartPolicy,
			corev1.ContainerRestartPolicyAlways, corev1.ContainerRestartPolicyNever, corev1.ContainerRestartPolicyOnFailure)...)
	} else if len(c.RestartPolicyRules) > 0 {
		errs = append(errs, field.Required(path.Child("restartPolicy"), "must specify restartPolicy when restart rules are used"))
	}
	if n := len(c.RestartPolicyRules); n > maxRestartRules {
		errs = append(errs, field.TooMany(path.Child("restartPolicyRules"), n, maxRestartRules))
	}
	for i, rule := range c.RestartPolicyRules {
		at := path.Child("restartPolicyRules").Index(i)
		errs = append(errs, supportedValue(at.Child("action"), rule.Action,
			corev1.ContainerRestartRuleActionRestart, corev1.ContainerRestartRuleActionRestartAllContainers)...)
		if rule.ExitCodes == nil {
			errs = append(errs, field.Required(at.Child("exitCodes"), "must be specified"))
			continue
		}
		errs = append(errs, supportedValue(at.Child("exitCodes", "operator"), rule.ExitCodes.Operator,
			corev1.ContainerRestartRuleOnExitCodesOpIn, corev1.ContainerRestartRuleOnExitCodesOpNotIn)...)
		if n := len(rule.ExitCodes.Values); n > maxExitCodes {
			errs = append(errs, field.TooMany(at.Child("exitCodes", "values"), n, maxExitCodes))
		}
	}
	return errs
}

func resizePolicy(path *field.Path, policies []corev1.ContainerResizePolicy, restart corev1.RestartPolicy) (errs field.ErrorList) {
	seen := map[corev1.ResourceName]bool{}
	for i, p := range policies {
		if seen[p.ResourceName] {
			errs = append(errs, field.Duplicate(path.Index(i), p.ResourceName))
		}
		seen[p.ResourceName] = true
		errs = append(errs, oneOf(path, p.ResourceName, corev1.ResourceCPU, corev1.ResourceMemory)...)
		errs = append(errs, oneOf(path, p.RestartPolicy, corev1.NotRequired, corev1.RestartContainer)...)
		if restart == corev1.RestartPolicyNever && p.RestartPolicy != corev1.NotRequired {
			errs = append(errs, field.Invalid(path, p.RestartPolicy, "must be 'NotRequired' when pod `restartPolicy` is 'Never'"))
		}
	}
	return errs
}

// probes validates the probes and lifecycle hooks of a container.
func probes(path *field.Path, c *corev1.Container, spec *corev1.PodSpec) (errs field.ErrorList) {
	grace := spec.TerminationGracePeriodSeconds
	if c.Lifecycle != nil {
		if h := c.Lifecycle.PostStart; h != nil {
			errs = append(errs, handler(path.Child("lifecycle", "postStart"), corev1.ProbeHandler{Exec: h.Exec, HTTPGet: h.HTTPGet, TCPSocket: h.TCPSocket}, h.Sleep, grace)...)
		}
		if h := c.Lifecycle.PreStop; h != nil {
			errs = append(errs, handler(path.Child("lifecycle", "preStop"), corev1.ProbeHandler{Exec: h.Exec, HTTPGet: h.HTTPGet, TCPSocket: h.TCPSocket}, h.Sleep, grace)...)
		}
	}
	for _, p := range []struct {
		name  string
		probe *corev1.Probe
	}{{"livenessProbe", c.LivenessProbe}, {"readinessProbe", c.ReadinessProbe}, {"startupProbe", c.StartupProbe}} {
		if p.probe == nil {
			continue
		}
		at := path.Child(p.name)
		errs = append(errs, probe(at, p.probe)...)
		if p.name == "readinessProbe" {
			if n := p.probe.TerminationGracePeriodSeconds; n != nil {
				errs = append(errs, field.Invalid(at.Child("terminationGracePeriodSeconds"), *n, "must not be set for readinessProbes"))
			}
		} else if n := p.probe.SuccessThreshold; n != 1 {
			errs = append(errs, field.Invalid(at.Child("successThreshold"), n, "must be 1"))
		}
	}
	return errs
}

func probe(path *field.Path, p *corev1.Probe) field.ErrorList {
	errs := handler(path, p.ProbeHandler, nil, nil)
	for _, n := range []struct {
		name string
		is   int32
	}{
		{"initialDelaySeconds", p.InitialDelaySeconds}, {"timeoutSeconds", p.TimeoutSeconds}, {"periodSeconds", p.PeriodSeconds},
		{"successThreshold", p.SuccessThreshold}, {"failureThreshold", p.FailureThreshold},
	} {
		errs = append(errs, nonNegative(path.Child(n.name), n.is)...)
	}
	if n := p.TerminationGracePeriodSeconds; n != nil && *n <= 0 {
		errs = append(errs, field.Invalid(path.Child("terminationGracePeriodSeconds"), *n, "must be greater than 0"))
	}
	return errs
}

// handler validates that a probe or hook has exactly one action.
func handler(path *field.Path, h corev1.ProbeHandler, sleep *corev1.SleepAction, grace *int64) (errs field.ErrorList) {
	found := false
	try := func(name string, set bool, check func(*field.Path) field.ErrorList) {
		switch {
		case set && found:
			errs = append(errs, field.Forbidden(path.Child(name), "may not specify more than 1 handler type"))
		case set:
			found = true
			errs = append(errs, check(path.Child(name))...)
		}
	}
	try("exec", h.Exec != nil, func(at *field.Path) field.ErrorList {
		if len(h.Exec.Command) == 0 {
			return field.ErrorList{field.Required(at.Child("command"), "")}
		}
		return nil
	})
	try("httpGet", h.HTTPGet != nil, func(at *field.Path) field.ErrorList {
		errs := required(at.Child("path"), h.HTTPGet.Path)
		errs = append(errs, portOrName(at.Child("port"), h.HTTPGet.Port)...)
		errs = append(errs, supportedValue(at.Child("scheme"), h.HTTPGet.Scheme, corev1.URISchemeHTTP, corev1.URISchemeHTTPS)...)
		for _, header := range h.HTTPGet.HTTPHeaders {
			errs = append(errs, invalid(at.Child("httpHeaders"), header.Name, validation.IsHTTPHeaderName(header.Name))...)
		}
		return errs
	})
	try("tcpSocket", h.TCPSocket != nil, func(at *field.Path) field.ErrorList { return portOrName(at.Child("port"), h.TCPSocket.Port) })
	try("grpc", h.GRPC != nil, func(at *field.Path) field.ErrorList {
		return portOrName(at.Child("port"), intstr.FromInt32(h.GRPC.Port))
	})
	try("sleep", sleep != nil, func(at *field.Path) field.ErrorList {
		if grace != nil && (sleep.Seconds < 0 || sleep.Seconds > *grace) {
			return field.ErrorList{field.Invalid(at, sleep.Seconds, fmt.Sprintf("must be non-negative and less than terminationGracePeriodSeconds (%d)", *grace))}
		}
		return nil
	})
	if !found {
		errs = append(errs, field.Required(path, "must specify a handler type"))
	}
	return errs
}

// localPath validates a relative path without ".." segments.
func localPath(path *field.Path, value string) (errs field.ErrorList) {
	if strings.HasPrefix(value, "/") {
		errs = append(errs, field.Invalid(path, value, "must be a relative path"))
	}
	return append(errs, noBacksteps(path, value)...)
}

func noBacksteps(path *field.Path, value string) field.ErrorList {
	for step := range strings.SplitSeq(value, "/") {
		if step == ".." {
			return field.ErrorList{field.Invalid(path, value, "must not contain '..'")}
		}
	}
	return nil
}
