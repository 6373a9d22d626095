package kubelet

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/internal/linux/selinux"
	"github.com/xebec-io/xebec/internal/logdir"
	"github.com/xebec-io/xebec/kubelet/plan"
	"github.com/xebec-io/xebec/kubelet/podenv"
	"github.com/xebec-io/xebec/kubelet/probe"
)

const annotationLog = "xebec.io/log"

// failure is an error that keeps a container from starting, with the reason for its status.
type failure struct {
	reason string
	err    error
}

func (f *failure) Error() string { return f.err.Error() }
func (f *failure) Unwrap() error { return f.err }

// startContainer starts a planned container. It records a failure with its retry back-off.
func (w *worker) startContainer(ctx context.Context, pod *corev1.Pod, sandbox *plan.Sandbox, s *plan.Start) {
	err := w.tryStart(ctx, pod, sandbox, s)
	if ctx.Err() != nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if err == nil {
		delete(w.failures, s.Spec.Name)
		return
	}
	if wantsUserNamespace(pod) {
		w.kubelet.metrics.usernsErrors.Inc()
	}
	var f *failure
	if !errors.As(err, &f) {
		f = &failure{"CreateContainerError", err}
	}
	now := time.Now()
	var last time.Duration
	if old := w.failures[s.Spec.Name]; old.Image == s.Spec.Image {
		last = old.Delay
	}
	delay := plan.Backoff(last)
	if f.reason == reasonConfig || status.Code(err) == codes.Unavailable {
		delay = min(max(firstSetupRetry, 2*last), maxSetupRetry)
	}
	w.failures[s.Spec.Name] = plan.Failure{
		Reason: f.reason, Message: f.Error(), At: now, Delay: delay, Retry: now.Add(delay), Image: s.Spec.Image,
	}
	w.wake()
	w.event(pod, s.Spec, corev1.EventTypeWarning, "Failed", "Error: "+f.reason+": "+f.Error())
}

const reasonConfig = "CreateContainerConfigError"

func (w *worker) tryStart(ctx context.Context, pod *corev1.Pod, sandbox *plan.Sandbox, s *plan.Start) error {
	k := w.kubelet
	start := time.Now()
	sandboxConfig, err := k.sandboxConfig(pod, sandbox.Attempt)
	if err != nil {
		return &failure{reasonConfig, err}
	}
	images, err := w.ensureImages(ctx, pod, s.Spec, sandboxConfig)
	if err != nil {
		return err
	}
	if s.Replace != "" {
		if err := k.runtime.remove(ctx, s.Replace); err != nil {
			return err
		}
	}
	// The downward API exposes the pod's IPs, which may not be in the stored status yet.
	pod = pod.DeepCopy()
	plan.SetAddresses(&pod.Status, pod, &plan.Observed{Sandbox: sandbox, HostIPs: k.node.HostIPs()})
	config, err := w.containerConfig(ctx, pod, sandbox, s, images)
	if err != nil {
		return &failure{reasonConfig, err}
	}
	created, err := k.runtime.CreateContainer(ctx, &cri.CreateContainerRequest{
		PodSandboxId: sandbox.ID, Config: config, SandboxConfig: sandboxConfig,
	})
	if err != nil {
		return err
	}
	w.event(pod, s.Spec, corev1.EventTypeNormal, "Created", "Created container: "+s.Spec.Name)
	w.setStarting(created.ContainerId)
	defer w.setStarting("")
	if _, err := k.runtime.StartContainer(ctx, &cri.StartContainerRequest{ContainerId: created.ContainerId}); err != nil {
		return &failure{"RunContainerError", err}
	}
	signal(k.cpusChanged) // The shared CPUs may have changed since the container was configured.
	if err := k.linkLog(pod, s.Spec.Name, created.ContainerId, config.Annotations[annotationLog]); err != nil {
		w.log.Warn("linking the container's log failed", "err", err)
	}
	w.event(pod, s.Spec, corev1.EventTypeNormal, "Started", "Started container "+s.Spec.Name)
	k.metrics.containerStart.Observe(time.Since(start).Seconds())

	if l := s.Spec.Lifecycle; l != nil && l.PostStart != nil {
		if err := probe.Hook(ctx, l.PostStart, w.target(pod, s.Spec, created.ContainerId)); err != nil && ctx.Err() == nil {
			w.event(pod, s.Spec, corev1.EventTypeWarning, "FailedPostStartHook", "PostStartHook failed: "+err.Error())
			kill := plan.Kill{ID: created.ContainerId, Name: s.Spec.Name, Message: "failed its postStart hook"}
			if err := w.stopContainers(ctx, pod, []plan.Kill{kill}); err != nil {
				return &failure{"PostStartHookError", err}
			}
		}
	}
	return nil
}

// setStarting names the container that is being started. It counts as waiting, and is not probed,
// until its postStart hook has returned.
func (w *worker) setStarting(id string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.starting = id
}

func (w *worker) containerConfig(ctx context.Context, pod *corev1.Pod, sandbox *plan.Sandbox, s *plan.Start, images containerImages) (*cri.ContainerConfig, error) {
	k := w.kubelet
	spec := s.Spec
	services, err := k.services.List(labels.Everything())
	if err != nil {
		return nil, err
	}
	env, err := podenv.Resolve(pod, spec, services, k.node.allocatable(), w.sources(ctx))
	if err != nil {
		return nil, err
	}
	security, err := k.containerSecurity(pod, spec, images.root)
	if err == nil && selinux.Enabled() {
		err = k.runtime.checkSELinux(ctx, security.SelinuxOptions)
		security.SelinuxOptions = withPodLevel(security.SelinuxOptions, pod)
	}
	if err != nil {
		return nil, err
	}
	if n := security.NamespaceOptions; s.Target != "" && n.Pid == cri.NamespaceMode_CONTAINER {
		n.Pid, n.TargetId = cri.NamespaceMode_TARGET, s.Target
	}
	if err := k.persistent.Ensure(ctx, pod, w.mountFailed(pod)); err != nil {
		return nil, err
	}
	security.SupplementalGroups = append(security.SupplementalGroups, k.persistent.Groups(pod.UID)...)
	mounts, message, err := w.mounts(ctx, pod, sandbox, s, env, images)
	if err != nil {
		return nil, err
	}
	// With ID-mapped mounts, files keep their owners as the container sees them.
	for _, m := range mounts {
		userns := security.NamespaceOptions.UsernsOptions
		m.UidMappings, m.GidMappings = userns.GetUids(), userns.GetGids()
	}
	logPath := filepath.Join(spec.Name, strconv.Itoa(s.Attempt)+".log")
	fullLogPath := filepath.Join(k.podLogDir(pod), logPath)
	if err := os.MkdirAll(filepath.Dir(fullLogPath), 0o755); err != nil {
		return nil, err
	}
	if err := logdir.WriteLabels(k.podLogDir(pod), pod.Labels); err != nil {
		return nil, err
	}
	c := &cri.ContainerConfig{
		Metadata:   &cri.ContainerMetadata{Name: spec.Name, Attempt: uint32(s.Attempt)},
		Image:      &cri.ImageSpec{Image: images.root.Id, UserSpecifiedImage: spec.Image},
		Command:    expandAll(spec.Command, env),
		Args:       expandAll(spec.Args, env),
		WorkingDir: spec.WorkingDir,
		Mounts:     mounts,
		Labels: map[string]string{
			labelPodName: pod.Name, labelPodNamespace: pod.Namespace, labelPodUID: string(pod.UID), labelContainerName: spec.Name,
		},
		Annotations: map[string]string{
			annotationBackoff: s.Backoff.String(),
			annotationEpoch:   strconv.Itoa(s.Epoch),
			annotationImage:   spec.Image,
			annotationMessage: message,
			annotationLog:     fullLogPath,
		},
		LogPath:   logPath,
		Stdin:     spec.Stdin,
		StdinOnce: spec.StdinOnce,
		Tty:       spec.TTY,
		Linux:     &cri.LinuxContainerConfig{Resources: k.cgroups.Container(pod, spec), SecurityContext: security},
	}
	if spec.TerminationMessagePolicy == corev1.TerminationMessageFallbackToLogsOnError {
		c.Annotations[annotationTail] = "true"
	}
	for name, value := range env.All {
		c.Envs = append(c.Envs, &cri.KeyValue{Key: name, Value: []byte(value)})
	}
	if err := k.cpus.Assign(pod); err != nil {
		return nil, err
	}
	cpus, _ := k.cpus.Of(pod.UID, spec.Name)
	c.Linux.Resources.CpusetCpus = cpus.String()
	if err := k.addVolumeDevices(pod, spec, c); err != nil {
		return nil, err
	}
	return c, k.addDevices(ctx, pod, spec, c)
}

func expandAll(list []string, env *podenv.Vars) []string {
	var expanded []string
	for _, s := range list {
		expanded = append(expanded, podenv.Expand(s, env.Get))
	}
	return expanded
}

// readTail returns at most the last n bytes of a file.
func readTail(path string, n int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(io.NewSectionReader(f, max(size-n, 0), n))
}
