package node

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/internal/linux/cgroup"
	"github.com/xebec-io/xebec/kubelet"
)

// The pods of TestResources live within these limits, so that none of them can fill the machine.
const (
	podsMemory = 256 << 20
	podsPIDs   = 1000
	nodeDisk   = "64m"
)

// smallNode reserves all of the machine but podsMemory, podsPIDs and one CPU.
func smallNode(t *testing.T) func(*kubelet.Config) {
	var info unix.Sysinfo_t
	if err := unix.Sysinfo(&info); err != nil {
		t.Fatal(err)
	}
	pids := min(readNumber(t, "/proc/sys/kernel/pid_max"), readNumber(t, "/proc/sys/kernel/threads-max"))
	var cpus unix.CPUSet
	if err := unix.SchedGetaffinity(0, &cpus); err != nil {
		t.Fatal(err)
	}
	return func(c *kubelet.Config) {
		c.Reserved = corev1.ResourceList{
			"cpu":    *resource.NewQuantity(int64(cpus.Count()-1), resource.DecimalSI),
			"memory": *resource.NewQuantity(int64(info.Totalram)*int64(info.Unit)-podsMemory, resource.BinarySI),
			"pid":    *resource.NewQuantity(pids-podsPIDs, resource.DecimalSI),
		}
		c.Policy.EvictionHard = []string{"memory.available<64Mi", "pid.available<500", "nodefs.available<16Mi", "imagefs.available<1Mi"}
		c.Policy.PodMaxPIDs = 900
	}
}

func readNumber(t *testing.T, path string) int64 {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	n, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func TestResources(t *testing.T) {
	if skip != "" {
		t.Skip(skip)
	}
	m := start(t)
	root := filepath.Join(m.dir, "kubelet")
	if err := os.Mkdir(root, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mount("tmpfs", root, "tmpfs", 0, "size="+nodeDisk); err != nil {
		t.Fatal(err)
	}
	whole, small := t, smallNode(t)
	stop := m.startKubelet(whole, small)
	restart := func(options ...func(*kubelet.Config)) {
		stop()
		stop = m.startKubelet(whole, append([]func(*kubelet.Config){small}, options...)...)
	}
	neighbour := m.create(t, `
metadata: {name: neighbour}
spec:
  terminationGracePeriodSeconds: 0
  containers:
  - name: a
    args: [serve, ":80", fill, /v/file, "1", wait]
    resources: {requests: {cpu: 100m, memory: 32Mi, ephemeral-storage: 4Mi}}
    readinessProbe: {tcpSocket: {port: 80}, failureThreshold: 100}
    volumeMounts: [{name: v, mountPath: /v}]
  volumes: [{name: v, emptyDir: {}}]`)
	neighbour = m.waitForPod(t, neighbour.Name, running)

	t.Run("pods", func(t *testing.T) {
		m.runAll(t, map[string]func(*testing.T, *machine){
			"pod-level limits": podLevelLimit,
			"admission":        rejectsPods,
			"storage limits":   enforcesStorageLimits,
			"resize":           resizes,
			"statistics":       servesStatistics,
			"bearer tokens":    takesBearerTokens,
		})
	})
	t.Run("a critical pod preempts", func(t *testing.T) { preempts(t, m) })

	// A new kubelet forgets the pressure conditions, which would reject the next test's pod.
	for _, hog := range []struct {
		name, args string
		condition  corev1.NodeConditionType
	}{
		{"memory", `allocate, "200"`, corev1.NodeMemoryPressure},
		{"pids", `threads, "600"`, corev1.NodePIDPressure},
		{"ephemeral-storage", `fill, /v/file, "52"`, corev1.NodeDiskPressure},
	} {
		t.Run("eviction for "+hog.name, func(t *testing.T) {
			evictsHog(t, m, hog.name, hog.args, hog.condition)
			restart()
		})
	}

	t.Run("a restart rejects no running pod", func(t *testing.T) {
		restart(func(c *kubelet.Config) { c.MaxPods, c.Reserved["ephemeral-storage"] = 1, resource.MustParse("1Gi") })
		m.expectFailure(t, m.create(t, `{metadata: {name: second}, spec: {containers: [{name: a}]}}`), "OutOfpods")
		now := m.waitForPod(t, neighbour.Name, running).Status.ContainerStatuses[0]
		if before := neighbour.Status.ContainerStatuses[0]; now.ContainerID != before.ContainerID {
			t.Errorf("the neighbour has not survived all of this: %+v", now)
		}
	})

	t.Run("a deleted node returns with another pod CIDR", func(t *testing.T) {
		stop()
		if err := m.api.CoreV1().Nodes().Delete(t.Context(), nodeName, metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
		cidr := netip.MustParsePrefix("10.244.9.0/24")
		restart(func(c *kubelet.Config) { c.PodCIDR = cidr.String() })
		// The readiness probe shows that the new address is reachable.
		m.waitForPod(t, neighbour.Name, func(p *corev1.Pod) bool { return running(p) && cidr.Contains(netip.MustParseAddr(p.Status.PodIP)) })
	})

	t.Run("a shutdown makes the node not ready", func(t *testing.T) {
		m.hostStopping.Store(true)
		stop()
		m.hostStopping.Store(false)
		if c := m.nodeCondition(t, corev1.NodeReady); c.Status != corev1.ConditionFalse || c.Message != "node is shutting down" {
			t.Errorf("%+v", c)
		}
	})

	t.Run("no cgroup is left", func(t *testing.T) {
		m.remove(t, neighbour.Name, 0)
		restart()
		group := os.Getenv(insideVariable)
		waitFor(t, "the pods' cgroups are removed", func() (bool, error) {
			left := slices.Concat(cgroup.Host().Children(group), cgroup.Host().Children(group+"/burstable"), cgroup.Host().Children(group+"/besteffort"))
			return len(left) == 2, fmt.Errorf("%v", left)
		})
	})
}

// expectFailure waits until a pod has failed, and checks the reason.
func (m *machine) expectFailure(t *testing.T, pod *corev1.Pod, reason string) *corev1.Pod {
	t.Helper()
	pod = m.waitForPod(t, pod.Name, func(p *corev1.Pod) bool { return p.Status.Phase == corev1.PodFailed })
	if pod.Status.Reason != reason {
		t.Errorf("pod %s has failed with %s: %s; want %s", pod.Name, pod.Status.Reason, pod.Status.Message, reason)
	}
	return pod
}

func (m *machine) nodeCondition(t *testing.T, kind corev1.NodeConditionType) corev1.NodeCondition {
	t.Helper()
	node, err := m.api.CoreV1().Nodes().Get(t.Context(), nodeName, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range node.Status.Conditions {
		if c.Type == kind {
			return c
		}
	}
	return corev1.NodeCondition{}
}

func podCondition(pod *corev1.Pod, kind corev1.PodConditionType) corev1.PodCondition {
	for _, c := range pod.Status.Conditions {
		if c.Type == kind {
			return c
		}
	}
	return corev1.PodCondition{}
}

// cgroupLimits returns the CPU quota and the memory limit of a Burstable pod or, with a container
// status, of that container.
func cgroupLimits(t *testing.T, pod *corev1.Pod, c *corev1.ContainerStatus) string {
	t.Helper()
	path := filepath.Join(os.Getenv(insideVariable), "burstable", "pod"+string(pod.UID))
	if c != nil {
		path = filepath.Join(path, strings.TrimPrefix(c.ContainerID, "containerd://"))
	}
	files := []string{"cpu" + path + "/cpu.cfs_quota_us", "memory" + path + "/memory.limit_in_bytes"}
	if cgroup.Host().V2() {
		files = []string{path + "/cpu.max", path + "/memory.max"}
	}
	var values []string
	for _, file := range files {
		text, err := os.ReadFile("/sys/fs/cgroup/" + file)
		if err != nil {
			t.Fatal(err)
		}
		values = append(values, strings.Fields(string(text))[0])
	}
	return strings.Join(values, " ")
}

func podLevelLimit(t *testing.T, m *machine) {
	// Each container alone stays within the limit.
	pod := m.create(t, `
metadata: {name: pod-level}
spec:
  terminationGracePeriodSeconds: 0
  restartPolicy: Never
  resources: {requests: {cpu: 10m, memory: 8Mi}, limits: {cpu: "1", memory: 56Mi}}
  containers: [{name: a, args: [allocate, "30", wait]}, {name: b, args: [allocate, "30", wait]}]`)
	m.waitForPod(t, pod.Name, func(p *corev1.Pod) bool {
		return slices.ContainsFunc(p.Status.ContainerStatuses, func(c corev1.ContainerStatus) bool {
			return c.State.Terminated != nil && c.State.Terminated.ExitCode != 0
		})
	})
	m.remove(t, pod.Name, 1)
}

func rejectsPods(t *testing.T, m *machine) {
	for reason, spec := range map[string]string{
		"OutOfcpu":          `containers: [{name: a, resources: {requests: {cpu: "2"}}}]`,
		"OutOfmemory":       `containers: [{name: a, resources: {requests: {memory: 200Mi}}}]`, // The threshold is not allocatable.
		"NodeAffinity":      `containers: [{name: a}], nodeSelector: {disk: none}`,
		"SysctlForbidden":   `containers: [{name: a}], securityContext: {sysctls: [{name: net.core.somaxconn, value: "1024"}]}`,
		"PodOSNotSupported": `containers: [{name: a}], os: {name: windows}`,
	} {
		m.expectFailure(t, m.create(t, `{metadata: {generateName: rejected-}, spec: {`+spec+`}}`), reason)
	}
}

func enforcesStorageLimits(t *testing.T, m *machine) {
	volume := m.create(t, `
metadata: {name: full-volume}
spec:
  volumes: [{name: v, emptyDir: {sizeLimit: 1Mi}}]
  containers: [{name: a, args: [fill, /v/file, "2", catch], volumeMounts: [{name: v, mountPath: /v}]}]`)
	layer := m.create(t, `
metadata: {name: full-layer}
spec:
  containers: [{name: a, args: [fill, /file, "2", catch], resources: {limits: {ephemeral-storage: 1Mi}}}]`)
	for pod, message := range map[*corev1.Pod]string{volume: "Usage of EmptyDir volume", layer: "Pod ephemeral local storage usage"} {
		if pod := m.expectFailure(t, pod, "Evicted"); !strings.HasPrefix(pod.Status.Message, message) {
			t.Errorf("%s: %s", pod.Name, pod.Status.Message)
		}
		waitFor(t, "the evicted pod's containers are removed", func() (bool, error) {
			logs, err := filepath.Glob(filepath.Join(m.dir, "kubelet", "logs", "*"+string(pod.UID), "a", "*"))
			return len(logs) == 0, err
		})
	}
}

func resizes(t *testing.T, m *machine) {
	pod := m.create(t, `
metadata: {name: resized}
spec:
  terminationGracePeriodSeconds: 0
  restartPolicy: OnFailure
  containers:
  - name: a
    args: [allocate, "20", print, allocated, wait]
    resources: {requests: {cpu: 50m, memory: 4Mi}, limits: {cpu: 500m, memory: 48Mi}}
  - name: b
    args: [catch]
    resources: {requests: {cpu: 50m, memory: 4Mi}, limits: {cpu: 500m, memory: 32Mi}}
    resizePolicy: [{resourceName: memory, restartPolicy: RestartContainer}]`)
	m.waitForPod(t, pod.Name, running)
	m.waitForLog(t, pod, corev1.PodLogOptions{Container: "a"}, is("allocated\n"))
	resize := func(containers string, settled func(*corev1.Pod) bool) *corev1.Pod {
		t.Helper()
		patch := strings.ReplaceAll(`{'spec': {'containers': [`+containers+`]}}`, "'", `"`)
		if _, err := m.api.CoreV1().Pods("default").Patch(t.Context(), pod.Name, types.StrategicMergePatchType, []byte(patch), metav1.PatchOptions{}, "resize"); err != nil {
			t.Fatal(err)
		}
		return m.waitForPod(t, pod.Name, func(p *corev1.Pod) bool { return p.Status.ObservedGeneration == p.Generation && settled(p) })
	}
	done := func(p *corev1.Pod) bool {
		return running(p) && podCondition(p, corev1.PodResizePending).Status == "" && podCondition(p, corev1.PodResizeInProgress).Status == ""
	}
	expect := func(p *corev1.Pod, want string) {
		t.Helper()
		got := "pod " + cgroupLimits(t, p, nil)
		for i, c := range p.Status.ContainerStatuses {
			got += fmt.Sprintf(", %s %s, %d restarts", c.Name, cgroupLimits(t, p, &c), c.RestartCount)
			if spec := p.Spec.Containers[i].Resources; c.Resources.String() != spec.String() || !c.AllocatedResources.Cpu().Equal(*spec.Requests.Cpu()) {
				t.Errorf("container %s has %v and is allocated %v, want %v", c.Name, c.Resources, c.AllocatedResources, spec)
			}
		}
		if got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
	expect(resize(`{'name': 'a', 'resources': {'requests': {'cpu': '60m'}, 'limits': {'cpu': '1500m', 'memory': '64Mi'}}}`, done),
		"pod 200000 100663296, a 150000 67108864, 0 restarts, b 50000 33554432, 0 restarts")
	expect(resize(`{'name': 'a', 'resources': {'limits': {'cpu': '300m'}}}, {'name': 'b', 'resources': {'limits': {'memory': '40Mi'}}}`, done),
		"pod 80000 109051904, a 30000 67108864, 0 restarts, b 50000 41943040, 1 restarts")

	resize(`{'name': 'a', 'resources': {'limits': {'memory': '12Mi'}}}`, func(p *corev1.Pod) bool {
		return strings.Contains(podCondition(p, corev1.PodResizeInProgress).Message, "below current usage")
	})
	// The node has one CPU, of which the neighbour holds a tenth.
	deferred := resize(`{'name': 'a', 'resources': {'requests': {'cpu': '900m'}, 'limits': {'cpu': '900m', 'memory': '64Mi'}}}`, func(p *corev1.Pod) bool {
		return podCondition(p, corev1.PodResizePending).Reason == corev1.PodReasonDeferred
	})
	if cpu := deferred.Status.ContainerStatuses[0].AllocatedResources.Cpu(); cpu.MilliValue() != 60 {
		t.Errorf("the deferred resize has changed the allocation to %s", cpu)
	}
	expect(resize(`{'name': 'a', 'resources': {'requests': {'cpu': '60m'}}}`, done),
		"pod 140000 109051904, a 90000 67108864, 0 restarts, b 50000 41943040, 1 restarts")
	m.remove(t, pod.Name, 1)
}

func preempts(t *testing.T, m *machine) {
	class := &schedulingv1.PriorityClass{ObjectMeta: metav1.ObjectMeta{Name: "system-cluster-critical"}, Value: 2_000_000_000}
	if _, err := m.api.SchedulingV1().PriorityClasses().Create(t.Context(), class, metav1.CreateOptions{}); err != nil && !apierrors.IsAlreadyExists(err) {
		t.Fatal(err)
	}
	const spec = `terminationGracePeriodSeconds: 0, containers: [{name: a, args: [wait], resources: {requests: {cpu: 800m}}}]`
	victim := m.waitForPod(t, m.create(t, `{metadata: {name: victim}, spec: {`+spec+`}}`).Name, running)
	m.waitForPod(t, m.create(t, `{metadata: {name: critical}, spec: {priorityClassName: system-cluster-critical, `+spec+`}}`).Name, running)
	if c := podCondition(m.expectFailure(t, victim, "Preempting"), corev1.DisruptionTarget); c.Status != corev1.ConditionTrue {
		t.Errorf("the victim has no DisruptionTarget condition: %+v", c)
	}
	m.remove(t, "critical", 1)
}

func evictsHog(t *testing.T, m *machine, name, args string, condition corev1.NodeConditionType) {
	hog := m.create(t, `
metadata: {name: `+name+`}
spec:
  volumes: [{name: v, emptyDir: {}}]
  containers: [{name: a, args: [`+args+`, catch], volumeMounts: [{name: v, mountPath: /v}]}]`)
	hog = m.expectFailure(t, hog, "Evicted")
	if !strings.HasPrefix(hog.Status.Message, "The node was low on resource: "+name) || podCondition(hog, corev1.DisruptionTarget).Status != corev1.ConditionTrue {
		t.Errorf("the hog has the message %q and the conditions %+v", hog.Status.Message, hog.Status.Conditions)
	}
	waitFor(t, "the node reports "+string(condition), func() (bool, error) { return m.nodeCondition(t, condition).Status == corev1.ConditionTrue, nil })
	m.expectFailure(t, m.create(t, `{metadata: {generateName: late-}, spec: {containers: [{name: a}]}}`), "Evicted")
}

// fromKubelet gets a path of the kubelet API through the API server.
func (m *machine) fromKubelet(ctx context.Context, path string) (string, error) {
	text, err := m.api.CoreV1().RESTClient().Get().Resource("nodes").Name(nodeName).SubResource("proxy").Suffix(path).DoRaw(ctx)
	return string(text), err
}
