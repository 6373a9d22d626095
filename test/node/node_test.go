package node

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/linux/mount"
	"github.com/xebec-io/xebec/kubelet"
)

func TestNode(t *testing.T) {
	if skip != "" {
		t.Skip(skip)
	}
	m := start(t)
	whole := t // the kubelets live as long as the whole test
	stop := m.startKubelet(whole)
	waitFor(t, "the node is ready", func() (bool, error) {
		n, err := m.api.CoreV1().Nodes().Get(t.Context(), nodeName, metav1.GetOptions{})
		if err != nil {
			return false, ignoreNotFound(err)
		}
		for _, c := range n.Status.Conditions {
			if c.Type == corev1.NodeReady {
				return c.Status == corev1.ConditionTrue, nil
			}
		}
		return false, nil
	})

	if info, err := os.Stat(filepath.Join(m.dir, "kubelet", "pods")); err != nil || info.Mode().Perm() != 0o750 {
		t.Errorf("the pods' directory must be closed to other users: %v, %v", info, err)
	}
	m.startProxy(whole)

	t.Run("pods", func(t *testing.T) {
		m.runAll(t, map[string]func(*testing.T, *machine){
			"everything a container sees":  seesItsWorld,
			"read-only and nested volumes": readOnlyAndNestedVolumes,
			"a private image":              pullsWithSecretThroughMirror,
			"a crashed container restarts": restartsAfterCrash,
			"on the node's network":        hostNetwork,
			"a port of the node":           hostPort,
			"a job ends":                   endsForGood,
			"a missing image is named":     missingImage,
			"graceful termination":         endsGracefully,
			"a command in a container":     runsCommands,
			"sidecar":                      sidecar,
			"an image from another node":   takesOnlyTheRecordedContent,
			"an image from docker save":    importsDockerArchive,
		})
	})

	t.Run("security", func(t *testing.T) { m.runAll(t, securityTests) })
	t.Run("lifecycle", func(t *testing.T) { m.runAll(t, lifecycleTests) })
	t.Run("containers restart without masters", func(t *testing.T) { restartsWithoutMasters(t, m) })
	t.Run("a runtime outage kills no container", func(t *testing.T) { survivesRuntimeOutage(t, m) })

	restartKubelet := func(meanwhile func()) {
		stop()
		meanwhile()
		stop = m.startKubelet(whole)
	}
	t.Run("a static pod", func(t *testing.T) { staticPod(t, m, restartKubelet) })
	t.Run("a device plugin", func(t *testing.T) { devicePlugin(t, m, restartKubelet) })
	t.Run("a DRA driver", func(t *testing.T) { draDriver(t, m, restartKubelet) })
	t.Run("persistent volumes", func(t *testing.T) { persistentVolumes(t, m, restartKubelet) })

	t.Run("pods keep their runtime", func(t *testing.T) { podsKeepTheirRuntime(t, m) })
	t.Run("containerd is reconfigured", func(t *testing.T) { reconfiguresContainerd(t, m) })

	t.Run("a new kubelet adopts pods", func(t *testing.T) {
		kept := m.create(t, `
metadata: {name: kept}
spec: {terminationGracePeriodSeconds: 0, containers: [{name: a, args: [wait]}]}`)
		lost := m.create(t, `
metadata: {name: lost}
spec: {terminationGracePeriodSeconds: 0, containers: [{name: a, args: [wait]}]}`)
		before := m.waitForPod(t, kept.Name, running)
		m.waitForPod(t, lost.Name, running)
		stop()
		if err := m.api.CoreV1().Pods("default").Delete(t.Context(), lost.Name, metav1.DeleteOptions{GracePeriodSeconds: new(int64)}); err != nil {
			t.Fatal(err)
		}
		stop = m.startKubelet(whole)
		waitFor(t, "what the lost pod left is removed", func() (bool, error) {
			_, err := os.Stat(filepath.Join(m.dir, "kubelet", "pods", string(lost.UID)))
			return os.IsNotExist(err), nil
		})
		after := m.waitForPod(t, kept.Name, running)
		if a, b := before.Status.ContainerStatuses[0], after.Status.ContainerStatuses[0]; a.ContainerID != b.ContainerID || b.RestartCount != 0 {
			t.Errorf("the container was restarted: %+v, then %+v", a, b)
		}
	})

	t.Run("a pod comes back after a power cut", func(t *testing.T) {
		pod := m.create(t, `
metadata: {name: phoenix}
spec:
  terminationGracePeriodSeconds: 0
  initContainers: [{name: first, args: [append, /v/file, once], volumeMounts: [{name: v, mountPath: /v}]}]
  containers: [{name: a, args: [cat, /v/file, wait], volumeMounts: [{name: v, mountPath: /v}]}]
  volumes: [{name: v, emptyDir: {}}]`)
		m.waitForPod(t, pod.Name, running)
		stop()
		m.stopRuntime(t)
		killContainers(t)
		if err := mount.Detach(filepath.Join(m.runtime.Dir, "state")); err != nil {
			t.Fatal(err)
		}
		m.startRuntime(t)
		stop = m.startKubelet(whole)
		pod = m.waitForPod(t, pod.Name, func(p *corev1.Pod) bool { return running(p) && p.Status.ContainerStatuses[0].RestartCount > 0 })
		m.waitForLog(t, pod, corev1.PodLogOptions{}, is("onceonce\n")) // the volume survived, and the init container ran again
	})

	t.Run("pods stop with the host and return", func(t *testing.T) {
		m.bind(t, "out", `local: {path: `+m.dir+`}, nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/os, operator: Exists}]}]}}`)
		pod := m.create(t, `
metadata: {name: rebooted}
spec:
  volumes: [{name: out, persistentVolumeClaim: {claimName: out}}]
  containers:
  - name: a
    args: [catch]
    lifecycle: {preStop: {exec: {command: [/app, append, /out/rebooted, hook]}}}
    volumeMounts: [{name: out, mountPath: /out}]`)
		id := strings.TrimPrefix(m.waitForPod(t, pod.Name, running).Status.ContainerStatuses[0].ContainerID, "containerd://")
		if _, err := os.Stat(filepath.Join(m.dir, "rebooted_default_a-"+id+".log")); err != nil {
			t.Errorf("the link to the log: %v", err)
		}
		m.hostStopping.Store(true)
		stop()
		m.hostStopping.Store(false)
		if text, err := os.ReadFile(filepath.Join(m.dir, "rebooted")); string(text) != "hook" {
			t.Errorf("the hook wrote %q, %v", text, err)
		}
		if points, err := mount.Points(filepath.Join(m.dir, "kubelet/pods", string(pod.UID), "volumes/kubernetes.io~local-volume")); err != nil || len(points) > 0 {
			t.Errorf("the claim is still mounted: %v, %v", points, err)
		}
		m.stopRuntime(t)
		killContainers(t)
		if err := os.WriteFile(filepath.Join(m.runtime.Dir, "boot-id"), []byte("an earlier boot"), 0o600); err != nil {
			t.Fatal(err)
		}
		m.startRuntime(t)
		stop = m.startKubelet(whole)
		m.waitForPod(t, pod.Name, func(p *corev1.Pod) bool { return running(p) && p.Status.ContainerStatuses[0].RestartCount > 0 })
	})

	t.Run("exclusive CPUs", func(t *testing.T) {
		exclusiveCPUs(t, m, func(option func(*kubelet.Config)) {
			stop()
			stop = m.startKubelet(whole, option)
		})
	})

	t.Run("nothing is left", func(t *testing.T) {
		list, err := m.api.CoreV1().Pods("default").List(t.Context(), metav1.ListOptions{})
		if err != nil {
			t.Fatal(err)
		}
		for i := range list.Items {
			m.remove(t, list.Items[i].Name, 0)
		}
		for _, dir := range []string{"kubelet/pods", "kubelet/logs"} {
			waitFor(t, dir+" is empty", func() (bool, error) {
				entries, err := os.ReadDir(filepath.Join(m.dir, dir))
				return err == nil && len(entries) == 0, fmt.Errorf("%v, %w", entries, errOr(err, errNotYet))
			})
		}
		if points, err := mount.Points(filepath.Join(m.dir, "kubelet")); err != nil || len(points) > 0 {
			t.Errorf("mounts: %v, %v", points, err)
		}
	})

	t.Run("purging the runtime kills its containers", func(t *testing.T) {
		purgeKillsContainers(t, m, stop)
		// A process that was killed takes a moment to end.
		waitFor(t, "nothing runs any more", func() (bool, error) {
			left := containerProcesses(t)
			return len(left) == 0, fmt.Errorf("%v", left)
		})
	})
}

// runAll runs tests as parallel subtests.
func (m *machine) runAll(t *testing.T, tests map[string]func(*testing.T, *machine)) {
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, m)
		})
	}
}
