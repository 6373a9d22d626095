package node

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	podresources "k8s.io/kubelet/pkg/apis/podresources/v1"
	"k8s.io/utils/cpuset"

	"github.com/xebec-io/xebec/kubelet"
)

func affinity(t *testing.T, pid int) cpuset.CPUSet {
	var mask unix.CPUSet
	if err := unix.SchedGetaffinity(pid, &mask); err != nil {
		t.Fatal(err)
	}
	var ids []int
	for id := 0; len(ids) < mask.Count(); id++ {
		if mask.IsSet(id) {
			ids = append(ids, id)
		}
	}
	return cpuset.New(ids...)
}

func exclusiveCPUs(t *testing.T, m *machine, restartKubelet func(func(*kubelet.Config))) {
	all := affinity(t, 0)
	if all.Size() < 2 {
		t.Skip("the static policy needs two CPUs")
	}
	last := cpuset.New(slices.Max(all.List()))
	reserved := all.Difference(last)
	static := func(c *kubelet.Config) {
		c.Policy.CPUManagerPolicy, c.Policy.ReservedCPUs = "static", reserved.String()
	}
	runsOn := func(name string, want cpuset.CPUSet) {
		t.Helper()
		id := strings.TrimPrefix(m.waitForPod(t, name, running).Status.ContainerStatuses[0].ContainerID, "containerd://")
		pid := readNumber(t, filepath.Join(m.runtime.Dir, "state/io.containerd.runtime.v2.task/k8s.io", id, "init.pid"))
		waitFor(t, "pod "+name+" runs on "+want.String(), func() (bool, error) {
			got := affinity(t, int(pid))
			return got.Equals(want), fmt.Errorf("it runs on %s", got)
		})
	}
	create := func(name, resources string) {
		m.create(t, "{metadata: {name: "+name+"}, spec: {terminationGracePeriodSeconds: 0, containers: [{name: a, args: [wait], resources: {"+resources+"}}]}}")
	}

	create("shared-early", "")
	runsOn("shared-early", all)
	restartKubelet(static)
	create("pinned", "limits: {cpu: 1, memory: 64Mi}")
	runsOn("pinned", last)
	runsOn("shared-early", reserved)

	restartKubelet(static)
	create("shared-late", "")
	runsOn("shared-late", reserved)
	api := podresources.NewPodResourcesListerClient(m.dialKubelet(t, "pod-resources"))
	pod, err := api.Get(t.Context(), &podresources.GetPodResourcesRequest{PodNamespace: "default", PodName: "pinned"})
	if err != nil || fmt.Sprint(pod.PodResources.Containers[0].CpuIds) != fmt.Sprint(last.List()) {
		t.Errorf("pod resources: %v, %v", pod, err)
	}
	node, err := api.GetAllocatableResources(t.Context(), &podresources.AllocatableResourcesRequest{})
	if err != nil || fmt.Sprint(node.CpuIds) != fmt.Sprint(last.List()) {
		t.Errorf("allocatable resources: %v, %v", node, err)
	}

	const resize = `{"spec": {"containers": [{"name": "a", "resources": {"requests": {"cpu": "500m"}, "limits": {"cpu": "500m"}}}]}}`
	if _, err := m.api.CoreV1().Pods("default").Patch(t.Context(), "pinned", types.StrategicMergePatchType, []byte(resize), metav1.PatchOptions{}, "resize"); err != nil {
		t.Fatal(err)
	}
	m.waitForPod(t, "pinned", func(p *corev1.Pod) bool {
		return podCondition(p, corev1.PodResizePending).Reason == corev1.PodReasonInfeasible
	})
	runsOn("pinned", last)

	m.remove(t, "pinned", 0)
	runsOn("shared-early", all)
	runsOn("shared-late", all)
}
