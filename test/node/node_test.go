package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/internal/containerd"
	"github.com/xebec-io/xebec/internal/mount"
	"github.com/xebec-io/xebec/internal/ociimage"
	"github.com/xebec-io/xebec/kubelet"
	"github.com/xebec-io/xebec/network"
	"github.com/xebec-io/xebec/proxy"
	"github.com/xebec-io/xebec/proxy/nft"
)

const (
	nodeName = "node-1"
	appImage = "xebec.test/app:latest"

	// patience bounds every wait. It is generous, so that a busy machine does not fail the test.
	patience = 3 * time.Minute
)

// machine is a node with its runtime, and the API that it belongs to.
type machine struct {
	api     *cluster
	dir     string
	runtime *containerd.Runtime
	log     *slog.Logger
	end     func(testing.TB) // stops the runtime and removes everything; idempotent

	hostStopping atomic.Bool

	stopRuntime func(testing.TB) // containers keep running
}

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
		pod := m.create(t, `
metadata: {name: abandoned}
spec: {containers: [{name: a, args: [wait]}]}`)
		m.waitForPod(t, pod.Name, running)
		stop()
		m.end(t)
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

// start starts an API server and a node's runtime.
func start(t testing.TB) *machine {
	api := newCluster(t) // ends after the runtime
	m := newMachine(t, "")
	m.api = api
	return m
}

// newMachine starts a containerd with the images that the tests need. cniConfDir may be empty.
func newMachine(t testing.TB, cniConfDir string) *machine {
	t.Helper()
	dir, err := os.MkdirTemp("", "xebec-node-") // shorter than t.TempDir: sockets need short paths
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(dir, 0o711); err != nil { // The root of a user namespace must reach its rootfs.
		t.Fatal(err)
	}
	m := &machine{dir: dir, log: slog.New(slog.NewTextHandler(logWriter{t}, nil))}
	app := filepath.Join(dir, "app")
	// With the flags of the runtime's build, the standard library is compiled already.
	build := exec.Command("go", "build", "-trimpath", "-buildvcs=false", "-o", app, "./app")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build the app: %v\n%s", err, out)
	}

	const pause = "xebec.test/pause:1"
	m.runtime, err = containerd.New(containerd.Config{
		Programs: runtimeDir(), Dir: filepath.Join(dir, "c"), SandboxImage: pause, Logger: m.log, Cgroup: os.Getenv(insideVariable),
		CNIConfDir: cniConfDir, Registries: containerd.Registries{Mirrors: []string{"private.invalid=http://" + mirrorAddress}},
	})
	if err != nil {
		t.Fatal(err)
	}
	m.startRuntime(t)
	var once sync.Once
	m.end = func(t testing.TB) {
		once.Do(func() {
			m.stopRuntime(t)
			ctx, cancel := context.WithTimeout(context.Background(), patience)
			defer cancel()
			if err := m.runtime.Purge(ctx); err != nil {
				t.Error(err)
			}
			// Remove the files of pods that were not deleted.
			if err := errors.Join(mount.Detach(dir), os.RemoveAll(dir)); err != nil {
				t.Error(err)
			}
		})
	}
	t.Cleanup(func() { m.end(t) })

	wait, done := context.WithTimeout(t.Context(), patience)
	defer done()
	err = ociimage.Install(wait, m.runtime.Socket(),
		ociimage.Image{Names: []string{pause}, Program: filepath.Join(runtimeDir(), "pause"), Path: "/pause"},
		ociimage.Image{Names: []string{appImage}, Program: app, Path: "/app"},
	)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// startRuntime starts containerd and returns when it answers.
func (m *machine) startRuntime(t testing.TB) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	ended := make(chan error, 1)
	go func() { ended <- m.runtime.Run(ctx) }()
	m.stopRuntime = func(t testing.TB) {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
	wait, done := context.WithTimeout(t.Context(), patience)
	defer done()
	if err := m.runtime.Wait(wait); err != nil {
		t.Fatal(err)
	}
}

func (m *machine) startKubelet(t testing.TB, options ...func(*kubelet.Config)) (stop func()) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	config := kubelet.Config{
		Client: m.api.asKubelet, NodeName: nodeName, RuntimeEndpoint: m.runtime.Socket(), RootDir: filepath.Join(m.dir, "kubelet"),
		Addresses: []netip.Addr{netip.MustParseAddr("127.0.0.1")}, PodCIDR: "10.244.1.0/24",
		ConfigureNetwork: func(_ context.Context, pods []netip.Prefix) error {
			return network.WriteCNI(m.runtime.CNIConfDir, filepath.Join(m.dir, "addresses"), pods)
		},
		HostStopping: m.hostStopping.Load, LogLinkDir: m.dir, StaticPodPath: filepath.Join(m.dir, "manifests"),
		CgroupParent: os.Getenv(insideVariable), Logger: m.log, Listener: listener, TLS: m.api.kubeletTLS,
		// The machine's own disk may be nearly full.
		Policy: kubelet.ResourcePolicy{EvictionHard: []string{"nodefs.available<1Mi", "imagefs.available<1Mi"}},
	}
	for _, option := range options {
		option(&config)
	}
	k, err := kubelet.New(config)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	ended := make(chan error, 1)
	go func() { ended <- k.Run(ctx) }()
	stopped := false
	stop = func() {
		if stopped {
			return
		}
		stopped = true
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("the kubelet ended: %v", err)
		}
	}
	t.Cleanup(stop)
	return stop
}

// startProxy makes Services and host ports work on the node.
func (m *machine) startProxy(t *testing.T) {
	t.Helper()
	kernel, err := nft.Open(netip.MustParsePrefix("10.96.0.0/16"))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	ended := make(chan error, 1)
	go func() {
		ended <- proxy.Run(ctx, proxy.Config{Client: m.api, AsNode: m.api, NodeName: nodeName, Backend: kernel, Logger: m.log})
	}()
	t.Cleanup(func() {
		cancel()
		if err := errors.Join(<-ended, kernel.Close()); err != nil {
			t.Error(err)
		}
	})
}

// create creates a pod on the node. Containers without an image run the app.
func (m *machine) create(t testing.TB, text string) *corev1.Pod {
	t.Helper()
	pod := &corev1.Pod{}
	if err := yaml.UnmarshalStrict([]byte(text), pod); err != nil {
		t.Fatal(err)
	}
	pod.Namespace, pod.Spec.NodeName = "default", nodeName
	for _, list := range [][]corev1.Container{pod.Spec.InitContainers, pod.Spec.Containers} {
		for i := range list {
			if list[i].Image == "" {
				list[i].Image = appImage
			}
		}
	}
	created, err := m.api.CoreV1().Pods("default").Create(t.Context(), pod, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return created
}

func running(pod *corev1.Pod) bool {
	for _, c := range pod.Status.Conditions {
		if c.Type == corev1.PodReady {
			return c.Status == corev1.ConditionTrue
		}
	}
	return false
}

func (m *machine) waitForPod(t testing.TB, name string, ok func(*corev1.Pod) bool) *corev1.Pod {
	t.Helper()
	var pod *corev1.Pod
	waitFor(t, "pod "+name, func() (bool, error) {
		var err error
		if pod, err = m.api.CoreV1().Pods("default").Get(t.Context(), name, metav1.GetOptions{}); err != nil {
			return false, err
		}
		if !ok(pod) {
			status, err := yaml.Marshal(pod.Status)
			return false, fmt.Errorf("%s%w", status, errOr(err, errNotYet))
		}
		return true, nil
	})
	return pod
}

// remove deletes a pod and waits until it is gone from the API.
func (m *machine) remove(t testing.TB, name string, grace int64) {
	t.Helper()
	err := m.api.CoreV1().Pods("default").Delete(t.Context(), name, metav1.DeleteOptions{GracePeriodSeconds: &grace})
	if ignoreNotFound(err) != nil {
		t.Fatal(err)
	}
	waitFor(t, "pod "+name+" is gone", func() (bool, error) {
		_, err := m.api.CoreV1().Pods("default").Get(t.Context(), name, metav1.GetOptions{})
		return apierrors.IsNotFound(err), ignoreNotFound(err)
	})
}

// waitForLog waits until a container's log, as kubectl logs shows it, is as expected.
func (m *machine) waitForLog(t *testing.T, pod *corev1.Pod, options corev1.PodLogOptions, expected func(string) bool) {
	t.Helper()
	waitFor(t, "the log of pod "+pod.Name, func() (bool, error) {
		text, err := m.api.CoreV1().Pods(pod.Namespace).GetLogs(pod.Name, &options).DoRaw(t.Context())
		return err == nil && expected(string(text)), errors.Join(err, fmt.Errorf("so far %q", text))
	})
}

func is(want string) func(string) bool { return func(got string) bool { return got == want } }

// killContainers kills every container and shim of the node, as a power cut would.
func killContainers(t *testing.T) {
	t.Helper()
	if os.Getpid() != 1 {
		t.Fatal("this must not run outside of a process namespace of its own: it would find other people's containers")
	}
	waitFor(t, "containers and shims have ended", func() (bool, error) {
		left := containerProcesses(t)
		for pid := range left {
			if err := unix.Kill(pid, unix.SIGKILL); err != nil && err != unix.ESRCH {
				return false, err
			}
		}
		return len(left) == 0, fmt.Errorf("%v", left)
	})
}

// containerProcesses finds containers and shims by their programs. Zombies do not count.
func containerProcesses(t *testing.T) map[int]string {
	t.Helper()
	files, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil {
		t.Fatal(err)
	}
	found := map[int]string{}
	for _, file := range files {
		line, _ := os.ReadFile(file)
		program, _, _ := strings.Cut(string(line), "\x00")
		if !slices.Contains([]string{"containerd-shim-runc-v2", "app", "pause"}, filepath.Base(program)) {
			continue
		}
		pid, err := strconv.Atoi(filepath.Base(filepath.Dir(file)))
		if err != nil {
			t.Fatal(err)
		}
		found[pid] = program
	}
	return found
}

var errNotYet = fmt.Errorf("the condition is not met yet")

func errOr(err, otherwise error) error {
	if err != nil {
		return err
	}
	return otherwise
}

func ignoreNotFound(err error) error {
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}

// waitFor polls a condition. On timeout it fails the test with the last error.
func waitFor(t testing.TB, what string, ask func() (bool, error)) {
	t.Helper()
	deadline := time.Now().Add(patience)
	for {
		ok, err := ask()
		if ok {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("waited %s for: %s: %v", patience, what, err)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// logWriter shows the components' logs with the test that failed.
type logWriter struct{ t testing.TB }

func (w logWriter) Write(p []byte) (int, error) { return w.t.Output().Write(p) }
