package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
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

	"github.com/xebec-io/xebec/internal/linux/mount"
	"github.com/xebec-io/xebec/internal/oci/containerd"
	"github.com/xebec-io/xebec/internal/oci/ociimage"
	"github.com/xebec-io/xebec/internal/testing/buildtest"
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
	if err := buildtest.Build(".", app, "./app"); err != nil {
		t.Fatal(err)
	}

	const pause = "xebec.test/pause:1"
	m.runtime, err = containerd.New(containerd.Config{
		Programs: runtimeDir(), Dir: filepath.Join(dir, "c"), SandboxImage: pause, Logger: m.log, Cgroup: os.Getenv(insideVariable),
		DropInDir:  filepath.Join(dir, "containerd.d"),
		CNIConfDir: cniConfDir, Registries: containerd.Registries{Mirrors: []string{"private.invalid=http://" + mirrorAddress}},
	})
	if err != nil {
		t.Fatal(err)
	}
	if *crunDir != "" {
		m.useCrun(t)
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
