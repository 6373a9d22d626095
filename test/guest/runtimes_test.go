//go:build guest

package guest

import (
	"flag"
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

var runtimesDir = flag.String("runtimes", "", "`directory` that runtimes.sh has filled")

// Other runtimes, swap and exclusive CPUs, which need cgroup v2 or differ with systemd.
func TestRuntimes(t *testing.T) {
	if *runtimesDir == "" {
		t.Skip("make test-runtimes runs this")
	}
	g := boot(t)
	g.install()
	const foreign = "cni-00000000-0000-0000-0000-000000000000"
	g.run("cp -r " + g.share(*runtimesDir) + `/* /usr/local/bin; ip netns add ` + foreign + `
		fallocate -l 512M /swap; chmod 600 /swap; mkswap -q /swap; swapon /swap`)
	// On a busy machine, init gives up before the node has stored its image. It then continues.
	g.eventually("init", g.succeeds(`xebec init --disable load-balancer,dns,snapshots,volumes,gateway-api,ingress,resource-metrics,metrics,logs,dashboard \
		--limited-swap --cpu-manager-policy static --reserved-cpus 0`))
	g.run("sh " + g.share("testdata/busybox-image.sh") + " | gzip -1 | xebec image import -")
	n := &resourceNode{g, g.client("/var/lib/xebec/admin.conf")}
	create := func(name, class, script, resources string) {
		pod := parse[corev1.Pod](g, `
metadata: {name: %s}
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  containers: [{name: a, image: "busybox:test", command: [sh, -c, %q], resources: {%s}}]`, name, script, resources)
		if class != "" {
			pod.Spec.RuntimeClassName = &class
		}
		n.createPod(pod)
	}
	// cgroupHas waits until a file in the cgroup of the process "busybox sleep ID" passes a test.
	cgroupHas := func(id int, file, test string) {
		g.eventually(fmt.Sprint(file, " of ", id), g.succeeds(fmt.Sprintf(
			`got=$(cat "/sys/fs/cgroup$(cut -d: -f3 /proc/$(pgrep -f '^busybox sleep %d')/cgroup)/%s"); echo $got; [[ %s ]]`, id, file, test)))
	}

	g.run(`echo '{"apiVersion": "node.k8s.io/v1", "kind": "RuntimeClass", "metadata": {"name": "runc"}, "handler": "runc"}' | xebec kubectl create -f -`)
	create("burstable", "runc", "exec busybox sleep 7001", "requests: {memory: 300Mi}, limits: {memory: 400Mi}")
	create("crun", "", "exec busybox sleep 7002", "")                            // It is the default.
	cgroupHas(7001, "memory.swap.max", "$got -gt 50000000 && $got -lt 60000000") // a tenth of the memory
	cgroupHas(7002, "memory.swap.max", "$got = 0")
	g.run(`ls /var/lib/xebec/node/containerd/state/handlers/crun/k8s.io/*; test "$(ls /var/run/netns | wc -l)" = 3`)

	create("pinned", "", "exec busybox sleep 7003", "limits: {cpu: 1, memory: 32Mi}")
	cgroupHas(7003, "cpuset.cpus", "$got = 1")
	cgroupHas(7001, "cpuset.cpus", "$got = 0")
	cgroupHas(7002, "cpuset.cpus", "$got = 0")
	g.run("systemctl daemon-reload") // It writes the settings that systemd knows of again.
	cgroupHas(7001, "cpuset.cpus", "$got = 0")
	cgroupHas(7001, "memory.swap.max", "$got -gt 50000000")
	g.check(n.api.CoreV1().Pods("default").Delete(g.Context(), "pinned", metav1.DeleteOptions{GracePeriodSeconds: new(int64(1))}))
	cgroupHas(7001, "cpuset.cpus", "$got = 0-1")

	for _, class := range []string{"crun", "runsc"} {
		create(class+"-job", class, "exit 3", "")
		pod := n.await(class+"-job", func(p *corev1.Pod) bool { return p.Status.Phase == corev1.PodFailed })
		if s := pod.Status.ContainerStatuses[0].State.Terminated; s == nil || s.ExitCode != 3 {
			t.Errorf("with %s, the job ended with %v", class, s)
		}
	}
	create("runsc", "runsc", "busybox dmesg; exec busybox sleep 7004", "")
	n.running("runsc")
	g.eventually("the pod runs in gVisor", g.succeeds("grep -r gVisor /var/log/pods/default_runsc_*"))

	g.run("xebec reset --yes")
	if left := g.run(`ls /var/run/netns; ps -eo comm | grep -E 'containerd|busybox|pause|runsc|^exe$' || true`); left != foreign {
		t.Errorf("after the reset, want only the foreign namespace:\n%s", left)
	}
}
