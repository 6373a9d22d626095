package node

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"
)

var lifecycleTests = map[string]func(*testing.T, *machine){
	"volumes follow their objects":     volumesFollowObjects,
	"restart rules and env files":      restartRulesAndEnvFile,
	"a probe's grace period":           probeGracePeriod,
	"termination order and readiness":  terminationOrder,
	"status during a postStart hook":   statusDuringHook,
	"a deadline ends a hook":           deadlineDuringHook,
	"a corrected image starts at once": correctedImage,
	"a completed container stays so":   completedContainerSurvivesSandboxes,
}

// shared is a host directory that a test shares with its pod.
type shared string

// sharedMount mounts the volume that shared.volume returns.
const sharedMount = "{name: out, mountPath: /out}"

func (m *machine) share(t *testing.T) shared {
	t.Helper()
	dir, err := os.MkdirTemp(m.dir, "shared")
	if err = errors.Join(err, os.Chmod(dir, 0o777)); err != nil {
		t.Fatal(err)
	}
	return shared(dir)
}

func (s shared) volume() string { return "{name: out, hostPath: {path: " + string(s) + "}}" }

func (s shared) write(t *testing.T, name, text string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(string(s), name), []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

func (s shared) read(name string) string {
	text, _ := os.ReadFile(filepath.Join(string(s), name))
	return string(text)
}

func (s shared) waitFor(t *testing.T, name string, ok func(string) bool) {
	t.Helper()
	waitFor(t, "file "+name, func() (bool, error) { return ok(s.read(name)), fmt.Errorf("so far %q", s.read(name)) })
}

func (m *machine) createConfigMap(t *testing.T, name, key, value string) {
	t.Helper()
	object := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: name}, Data: map[string]string{key: value}}
	if _, err := m.api.CoreV1().ConfigMaps("default").Create(t.Context(), object, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
}

func (m *machine) patch(t *testing.T, resource, name, patch string) {
	t.Helper()
	request := m.api.CoreV1().RESTClient().Patch(types.StrategicMergePatchType).Namespace("default").Resource(resource).Name(name)
	if err := request.Body([]byte(patch)).Do(t.Context()).Error(); err != nil {
		t.Fatal(err)
	}
}

func (m *machine) waitForEvent(t *testing.T, pod, text string) {
	t.Helper()
	waitFor(t, "an event with "+text, func() (bool, error) {
		list, err := m.api.CoreV1().Events("default").List(t.Context(), metav1.ListOptions{FieldSelector: "involvedObject.name=" + pod})
		return err == nil && slices.ContainsFunc(list.Items, func(e corev1.Event) bool { return strings.Contains(e.Message, text) }), err
	})
}

func phaseIs(phase corev1.PodPhase) func(*corev1.Pod) bool {
	return func(p *corev1.Pod) bool { return p.Status.Phase == phase }
}

// container returns a condition on the status of the pod's container i.
func container(i int, ok func(corev1.ContainerStatus) bool) func(*corev1.Pod) bool {
	return func(p *corev1.Pod) bool {
		return i < len(p.Status.ContainerStatuses) && ok(p.Status.ContainerStatuses[i])
	}
}

func waitsWith(text string) func(*corev1.Pod) bool {
	return container(0, func(s corev1.ContainerStatus) bool {
		return s.State.Waiting != nil && strings.Contains(s.State.Waiting.Reason+": "+s.State.Waiting.Message, text)
	})
}

// A deleted ConfigMap does not hold back the other volumes, and a nested mount survives an update.
func volumesFollowObjects(t *testing.T, m *machine) {
	m.createConfigMap(t, "doomed", "a", "1")
	pod := m.create(t, `
metadata: {name: follower}
spec:
  restartPolicy: Never
  volumes:
  - {name: doomed, configMap: {name: doomed}}
  - {name: late, configMap: {name: late}}
  - {name: labels, downwardAPI: {items: [{path: labels, fieldRef: {fieldPath: metadata.labels}}]}}
  containers:
  - name: a
    args: [await, /late/a, "2", await, /late/nested/labels, 'b="c"', cat, /doomed/a]
    volumeMounts: [{name: doomed, mountPath: /doomed}, {name: late, mountPath: /late}, {name: labels, mountPath: /late/nested}]`)
	m.waitForEvent(t, pod.Name, `configmap "late" not found`)
	m.createConfigMap(t, "late", "a", "1")
	m.waitForPod(t, pod.Name, running)
	if err := m.api.CoreV1().ConfigMaps("default").Delete(t.Context(), "doomed", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	m.waitForEvent(t, pod.Name, `configmap "doomed" not found`)
	m.patch(t, "configmaps", "late", `{"data": {"a": "2"}}`)
	m.patch(t, "pods", pod.Name, `{"metadata": {"labels": {"b": "c"}}}`)
	m.waitForPod(t, pod.Name, phaseIs(corev1.PodSucceeded))
	if _, err := os.Stat(filepath.Join(m.dir, "kubelet", "pods", string(pod.UID), "volumes")); !os.IsNotExist(err) {
		t.Errorf("the volumes of a terminated pod are left: %v", err)
	}
}

func restartRulesAndEnvFile(t *testing.T, m *machine) {
	pod := m.create(t, `
metadata: {name: rules}
spec:
  restartPolicy: Never
  volumes: [{name: v, emptyDir: {}}]
  initContainers:
  - {name: i, args: [append, /v/runs, i, write, /v/env, "WORD='ahoy'"], volumeMounts: [{name: v, mountPath: /v}]}
  containers:
  - name: a
    args: [once, /v/first, "42", cat, /v/runs, env, WORD]
    env: [{name: WORD, valueFrom: {fileKeyRef: {volumeName: v, path: env, key: WORD}}}]
    volumeMounts: [{name: v, mountPath: /v}]
    restartPolicy: Never
    restartPolicyRules: [{action: RestartAllContainers, exitCodes: {operator: In, values: [42]}}]`)
	pod = m.waitForPod(t, pod.Name, phaseIs(corev1.PodSucceeded))
	m.waitForLog(t, pod, corev1.PodLogOptions{}, is("ii\nWORD=ahoy\n"))
	if s := pod.Status.ContainerStatuses[0]; s.RestartCount != 1 || s.User == nil || len(s.VolumeMounts) == 0 {
		t.Errorf("status %+v, want one restart, a user and mounts", s)
	}
}

func probeGracePeriod(t *testing.T, m *machine) {
	out := m.share(t)
	pod := m.create(t, `
metadata: {name: unhealthy}
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 1000 # longer than the test waits
  volumes: [`+out.volume()+`]
  containers:
  - name: a
    args: [ignore, write, /out/up, "yes", wait]
    env: [{name: CODE, value: "7"}]
    volumeMounts: [`+sharedMount+`]
    livenessProbe: {exec: {command: [/app, await, /out/up, "yes", exit, $(CODE)]}, periodSeconds: 1, timeoutSeconds: 600, failureThreshold: 1, terminationGracePeriodSeconds: 1}`)
	m.waitForPod(t, pod.Name, phaseIs(corev1.PodFailed))
	m.waitForEvent(t, pod.Name, "command ended with exit code 7")
}

// While the main container's hook holds up the termination, the sidecar's hook runs and readiness
// is still probed. The sidecar gets its signal last.
func terminationOrder(t *testing.T, m *machine) {
	out := m.share(t)
	out.write(t, "ready", "")
	pod := m.create(t, `
metadata: {name: ordered}
spec:
  volumes: [`+out.volume()+`]
  initContainers:
  - name: side
    restartPolicy: Always
    args: [trap, append, /out/order, "side,"]
    volumeMounts: [`+sharedMount+`]
    lifecycle: {preStop: {exec: {command: [/app, append, /out/order, "side hook,"]}}}
  containers:
  - name: a
    args: [trap, append, /out/order, "main,"]
    volumeMounts: [`+sharedMount+`]
    readinessProbe: {exec: {command: [/app, cat, /out/ready]}, periodSeconds: 1, timeoutSeconds: 600, failureThreshold: 1}
    lifecycle: {preStop: {exec: {command: [/app, await, /out/go, "on"]}}}`)
	m.waitForPod(t, pod.Name, running)
	for _, name := range []string{"side", "a"} {
		m.waitForLog(t, pod, corev1.PodLogOptions{Container: name}, is("trapping\n"))
	}
	if err := m.api.CoreV1().Pods("default").Delete(t.Context(), pod.Name, metav1.DeleteOptions{GracePeriodSeconds: new(int64(1000))}); err != nil {
		t.Fatal(err)
	}
	out.waitFor(t, "order", is("side hook,"))
	if err := os.Remove(filepath.Join(string(out), "ready")); err != nil {
		t.Fatal(err)
	}
	m.waitForPod(t, pod.Name, container(0, func(s corev1.ContainerStatus) bool { return !s.Ready && s.State.Running != nil }))
	out.write(t, "go", "on")
	out.waitFor(t, "order", is("side hook,main,side,"))
}

// A container is not running until its postStart hook returns. Others become ready meanwhile.
func statusDuringHook(t *testing.T, m *machine) {
	out := m.share(t)
	pod := m.create(t, `
metadata: {name: hooked}
spec:
  terminationGracePeriodSeconds: 0
  volumes: [`+out.volume()+`]
  containers:
  - {name: a, args: [wait], volumeMounts: [`+sharedMount+`], readinessProbe: {exec: {command: [/app, await, /out/hook, runs]}, timeoutSeconds: 600}}
  - {name: b, args: [wait], volumeMounts: [`+sharedMount+`], lifecycle: {postStart: {exec: {command: [/app, write, /out/hook, runs, await, /out/go, "on"]}}}}`)
	pod = m.waitForPod(t, pod.Name, container(0, func(s corev1.ContainerStatus) bool { return s.Ready }))
	if s := pod.Status.ContainerStatuses[1]; s.Ready || s.State.Waiting == nil {
		t.Errorf("status during the hook: %+v", s)
	}
	out.write(t, "go", "on")
	m.waitForPod(t, pod.Name, running)
}

func deadlineDuringHook(t *testing.T, m *machine) {
	pod := m.create(t, `
metadata: {name: overdue}
spec:
  activeDeadlineSeconds: 5
  terminationGracePeriodSeconds: 0
  containers: [{name: a, args: [wait], lifecycle: {postStart: {exec: {command: [/app, await, /never, written]}}}}]`)
	if pod = m.waitForPod(t, pod.Name, phaseIs(corev1.PodFailed)); pod.Status.Reason != "DeadlineExceeded" {
		t.Errorf("the pod failed with %s: %s", pod.Status.Reason, pod.Status.Message)
	}
}

func correctedImage(t *testing.T, m *machine) {
	pod := m.create(t, `
metadata: {name: corrected}
spec: {restartPolicy: Never, containers: [{name: a, image: "xebec.test/typo:1", imagePullPolicy: Never}]}`)
	m.waitForPod(t, pod.Name, waitsWith("ErrImageNeverPull"))
	m.patch(t, "pods", pod.Name, `{"spec": {"containers": [{"name": "a", "image": "`+appImage+`"}]}}`)
	m.waitForPod(t, pod.Name, phaseIs(corev1.PodSucceeded))
}

func completedContainerSurvivesSandboxes(t *testing.T, m *machine) {
	out := m.share(t)
	pod := m.create(t, `
metadata: {name: half-done}
spec:
  restartPolicy: OnFailure
  terminationGracePeriodSeconds: 0
  volumes: [`+out.volume()+`]
  initContainers: [{name: i, args: [append, /out/sandboxes, x], volumeMounts: [`+sharedMount+`]}]
  containers:
  - {name: done, args: [append, /out/runs, x], volumeMounts: [`+sharedMount+`]}
  - {name: late, image: "xebec.test/typo:1", imagePullPolicy: Never}`)
	m.waitForPod(t, pod.Name, container(0, func(s corev1.ContainerStatus) bool { return s.State.Terminated != nil }))
	conn, err := grpc.NewClient("unix://"+m.runtime.Socket(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	runtime := cri.NewRuntimeServiceClient(conn)
	for _, sandboxes := range []string{"xx", "xxx"} {
		list, err := runtime.ListPodSandbox(t.Context(), &cri.ListPodSandboxRequest{Filter: &cri.PodSandboxFilter{
			LabelSelector: map[string]string{"io.kubernetes.pod.uid": string(pod.UID)}, State: &cri.PodSandboxStateValue{},
		}})
		if err != nil || len(list.Items) != 1 {
			t.Fatalf("ready sandboxes: %v, %v", list, err)
		}
		if _, err := runtime.StopPodSandbox(t.Context(), &cri.StopPodSandboxRequest{PodSandboxId: list.Items[0].Id}); err != nil {
			t.Fatal(err)
		}
		out.waitFor(t, "sandboxes", is(sandboxes))
		m.waitForPod(t, pod.Name, func(p *corev1.Pod) bool {
			s := p.Status.InitContainerStatuses[0]
			return s.Ready && int(s.RestartCount) == len(sandboxes)-1
		})
	}
	m.patch(t, "pods", pod.Name, `{"spec": {"containers": [{"name": "late", "image": "`+appImage+`"}]}}`)
	m.waitForPod(t, pod.Name, phaseIs(corev1.PodSucceeded))
	if runs := out.read("runs"); runs != "x" {
		t.Errorf("the container ran %d times", len(runs))
	}
}

// cable connects the kubelet to the API server, and can be unplugged.
type cable struct {
	next http.RoundTripper

	mu      sync.Mutex
	plugged context.Context // canceled while unplugged
	unplug  context.CancelFunc
}

func (c *cable) plug() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.plugged, c.unplug = context.WithCancel(context.Background())
}

func (c *cable) RoundTrip(r *http.Request) (*http.Response, error) {
	c.mu.Lock()
	plugged := c.plugged
	c.mu.Unlock()
	if plugged.Err() != nil {
		return nil, errors.New("the cable is unplugged")
	}
	ctx, cancel := context.WithCancel(r.Context())
	context.AfterFunc(plugged, cancel)
	return c.next.RoundTrip(r.WithContext(ctx))
}

func restartsWithoutMasters(t *testing.T, m *machine) {
	out := m.share(t)
	m.createConfigMap(t, "cached", "WORD", "x")
	pod := m.create(t, `
metadata: {name: alone}
spec:
  restartPolicy: OnFailure
  volumes: [`+out.volume()+`]
  containers:
  - name: a
    args: [append, /out/runs, $(WORD), await, /out/go, "on", once, /out/crashed, "1"]
    envFrom: [{configMapRef: {name: cached}}]
    volumeMounts: [`+sharedMount+`]`)
	m.waitForPod(t, pod.Name, running)
	m.api.cable.unplug()
	plug := sync.OnceFunc(m.api.cable.plug)
	defer plug()
	out.write(t, "go", "on")
	out.waitFor(t, "runs", is("xx"))
	plug()
	m.waitForPod(t, pod.Name, phaseIs(corev1.PodSucceeded))
}

func survivesRuntimeOutage(t *testing.T, m *machine) {
	out := m.share(t)
	pod := m.create(t, `
metadata: {name: probed}
spec:
  terminationGracePeriodSeconds: 0
  volumes: [`+out.volume()+`]
  containers:
  - name: a
    args: [append, /out/runs, x, wait]
    volumeMounts: [`+sharedMount+`]
    livenessProbe: {exec: {command: [/app, append, /out/probes, x]}, periodSeconds: 1, timeoutSeconds: 600, failureThreshold: 2}`)
	m.waitForPod(t, pod.Name, running)
	m.stopRuntime(t)
	m.waitForEvent(t, pod.Name, "Liveness probe errored")
	before := len(out.read("probes"))
	m.startRuntime(t)
	out.waitFor(t, "probes", func(probes string) bool { return len(probes) >= before+2 })
	if runs := out.read("runs"); runs != "x" {
		t.Errorf("the container ran %d times", len(runs))
	}
	m.remove(t, pod.Name, 0)
}
