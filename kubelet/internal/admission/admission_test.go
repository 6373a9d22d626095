package admission

import (
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/kubelet/internal/podtest"
)

const critical = "priority: 2000000000"

func testNode(t *testing.T) Node {
	n := Node{Object: &corev1.Node{}, Allocatable: podtest.Resources(t, "cpu: 2, memory: 1Gi, pods: 4, example.com/dongle: 1"), UnsafeSysctls: []string{"kernel.msg*"}}
	n.Object.Name, n.Object.Labels = "n1", map[string]string{"disk": "ssd"}
	return n
}

func mustAdmit(t *testing.T, l *Ledger, pods ...*corev1.Pod) {
	t.Helper()
	for _, pod := range pods {
		if victims, rejection := l.Admit(pod, testNode(t), func() {}); rejection != nil || victims != nil {
			t.Fatalf("%s: rejection %v, victims %v", pod.Name, rejection, victims)
		}
	}
}

func reason(r *Rejection) string {
	if r == nil {
		return ""
	}
	return r.Reason
}

func TestAdmit(t *testing.T) {
	requests := func(list string) string { return "containers: [{name: c, resources: {requests: {" + list + "}}}]" }
	port := func(fields string) string { return "containers: [{name: c, ports: [{hostPort: 80, " + fields + "}]}]" }
	sysctl := func(name string) string { return "securityContext: {sysctls: [{name: " + name + "}]}" }
	for spec, want := range map[string]string{
		requests("cpu: 1, memory: 1Gi, example.com/dongle: 1"): "",
		requests("cpu: 1001m"):                                 "OutOfcpu",
		requests("cpu: 9E"):                                    "OutOfcpu",
		requests("memory: 2Gi"):                                "OutOfmemory",
		requests("hugepages-2Mi: 2Mi"):                         "OutOfhugepages-2Mi",
		requests("example.com/dongle: 2"):                      "OutOfexample.com/dongle",
		requests("example.com/cluster-wide: 1"):                "",
		requests("cpu: 1") + "\noverhead: {cpu: 1m}":           "OutOfcpu",
		"resources: {requests: {cpu: 2}}":                      "OutOfcpu",
		port("protocol: TCP"):                                  "NodePorts",
		port("protocol: TCP, hostIP: 10.0.0.1"):                "NodePorts",
		port("protocol: TCP, hostIP: 10.0.0.2"):                "",
		port("protocol: UDP"):                                  "",
		"nodeSelector: {disk: ssd}":                            "",
		"nodeSelector: {disk: hdd}":                            "NodeAffinity",
		"nodeSelector: {disk: hdd}\n" + critical:               "NodeAffinity",
		"os: {name: windows}":                                  "PodOSNotSupported",
		sysctl("net/ipv4/tcp_syncookies"):                      "",
		sysctl("kernel.msgmax"):                                "",
		sysctl("net.core.somaxconn"):                           "SysctlForbidden",
		sysctl("kernel.msgmax") + "\nhostIPC: true":            "SysctlForbidden",
		sysctl("net.ipv4.tcp_rmem") + "\nhostNetwork: true":    "SysctlForbidden",
		"affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchFields: [{key: metadata.name, operator: In, values: [n2]}]}]}}}": "NodeAffinity",
	} {
		var l Ledger
		mustAdmit(t, &l, podtest.Pod(t, "a", requests("cpu: 1")), podtest.Pod(t, "b", port("protocol: TCP, hostIP: 10.0.0.1")))
		_, rejection := l.Admit(podtest.Pod(t, "new", spec), testNode(t), nil)
		if reason(rejection) != want || l.Has("new") != (want == "") {
			t.Errorf("%s: %v, want %q", spec, rejection, want)
		}
	}
}

func TestPodCountAndRelease(t *testing.T) {
	var l Ledger
	for i := range 5 {
		l.Restore(podtest.Sized(t, fmt.Sprint(i), ""), nil) // more than fit, as after lowering --max-pods
	}
	for i, want := range []string{"OutOfpods", "OutOfpods", ""} {
		if _, rejection := l.Admit(podtest.Sized(t, "new", ""), testNode(t), nil); reason(rejection) != want {
			t.Errorf("after %d releases: %v, want %q", i, rejection, want)
		}
		l.Release(l.Pods()[0].UID)
	}
}

func TestPressureAndTaints(t *testing.T) {
	memory, disk := []corev1.NodeConditionType{corev1.NodeMemoryPressure}, []corev1.NodeConditionType{corev1.NodeDiskPressure}
	for _, tc := range []struct {
		pressure  []corev1.NodeConditionType
		taint     corev1.TaintEffect
		resources string
		more      string
		want      string
	}{
		{pressure: memory, want: "Evicted"},
		{pressure: memory, resources: "requests: {cpu: 1}"},
		{pressure: memory, more: "tolerations: [{operator: Exists}]"},
		{pressure: disk, resources: "requests: {cpu: 1}", more: "tolerations: [{operator: Exists}]", want: "Evicted"},
		{pressure: disk, more: critical},
		{taint: corev1.TaintEffectNoSchedule},
		{taint: corev1.TaintEffectNoExecute, want: "TaintToleration"},
		{taint: corev1.TaintEffectNoExecute, more: "tolerations: [{operator: Exists}]"},
	} {
		node := testNode(t)
		node.Pressure, node.Object.Spec.Taints = tc.pressure, []corev1.Taint{{Key: "k", Effect: tc.taint}}
		if _, rejection := new(Ledger).Admit(podtest.Sized(t, "p", tc.resources, tc.more), node, nil); reason(rejection) != tc.want {
			t.Errorf("%+v: %v", tc, rejection)
		}
	}
}

func TestCriticalPodPreempts(t *testing.T) {
	for cpu, want := range map[string]string{"100m": "small", "300m": "large", "700m": "large small", "900m": "guaranteed", "1300m": "guaranteed large", "1800m": "OutOfpods"} {
		var l Ledger
		mustAdmit(t, &l,
			podtest.Sized(t, "guaranteed", "requests: {cpu: 1, memory: 1Mi}, limits: {cpu: 1, memory: 1Mi}"),
			podtest.Sized(t, "large", "requests: {cpu: 500m}"), podtest.Sized(t, "small", "requests: {cpu: 200m}"),
			podtest.Sized(t, "critical", "requests: {cpu: 300m}", critical))
		victims, rejection := l.Admit(podtest.Sized(t, "new", "requests: {cpu: "+cpu+"}", critical), testNode(t), nil)
		got := reason(rejection)
		for _, v := range victims {
			got += " " + v.Name
		}
		if strings.TrimSpace(got) != want {
			t.Errorf("%s: %s, want %s", cpu, got, want)
		}
	}
}

func TestResize(t *testing.T) {
	var l Ledger
	woken := 0
	sized := func(name, cpu string) *corev1.Pod {
		return podtest.Sized(t, name, "requests: {cpu: "+cpu+"}", "priority: "+map[string]string{"high": "1", "low": "0", "other": "0"}[name])
	}
	expect := func(name, cpu, want string) {
		t.Helper()
		pod, pending := l.Allocate(sized(name, cpu), testNode(t).Allocatable)
		got := pod.Spec.Containers[0].Resources.Requests.Cpu().String()
		if pending != nil {
			got += " " + pending.Reason
		}
		if got != want {
			t.Errorf("%s asks for %s: %s, want %s", name, cpu, got, want)
		}
	}
	for _, name := range []string{"low", "high", "other"} {
		l.Restore(sized(name, "500m"), func() { woken++ })
	}
	expect("other", "1", "1")
	expect("low", "3", "500m Infeasible")
	expect("low", "1200m", "500m Deferred")
	expect("high", "1200m", "500m Deferred")
	woken = 0
	if l.Release("other"); woken != 2 {
		t.Errorf("%d pods were woken, want 2", woken)
	}
	expect("low", "1200m", "500m Deferred") // It asked first, but the room goes to the higher priority.
	expect("high", "1200m", "1200m")
	expect("high", "100m", "100m")
	expect("low", "1200m", "1200m")
}

func TestPendingResizeSurvivesRestart(t *testing.T) {
	pod := podtest.Sized(t, "p", "requests: {cpu: 2}", "resources: {requests: {cpu: 2}, limits: {memory: 1Gi}}")
	applied := &corev1.ResourceRequirements{Requests: podtest.Resources(t, "cpu: 1")}
	pod.Status = corev1.PodStatus{Resources: applied, ContainerStatuses: []corev1.ContainerStatus{{Name: "c", Resources: applied}}}
	want := podtest.Sized(t, "p", "requests: {cpu: 1}", "resources: {requests: {cpu: 1}}")
	if got := new(Ledger).Restore(pod, nil); !SameResources(got, want) {
		t.Errorf("restored %v and %v", got.Spec.Resources, got.Spec.Containers[0].Resources)
	}
}

func TestSysctlPatterns(t *testing.T) {
	for pattern, valid := range map[string]bool{"net.*": true, "kernel.msgmax": true, "kernel.*": false, "vm.swappiness": false, "*": false, "net.*.x": false} {
		if err := CheckSysctlPatterns([]string{pattern}); (err == nil) != valid {
			t.Errorf("%s: %v", pattern, err)
		}
	}
}
