//go:build guest

package guest

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
)

// application is testdata/web.yaml, running in a guest's cluster.
type application struct {
	*guest
	api *kubernetes.Clientset
}

// deploy imports a busybox image from a pipe, starts the application and waits until it works.
func deploy(g *guest) *application {
	g.Helper()
	a := &application{g, g.client("/var/lib/xebec/admin.conf")}
	g.run("sh " + g.share("testdata/busybox-image.sh") + " | gzip -1 | xebec image import -")
	g.run("xebec kubectl apply -f " + g.share("testdata/web.yaml"))
	a.waitUntilItWorks()
	return a
}

// waitUntilItWorks waits until both pods are ready and reach their Service by its DNS name.
func (a *application) waitUntilItWorks() {
	a.Helper()
	// After a reboot the API has the old status for a while, so the processes are counted as well.
	a.eventually("two containers run", a.succeeds(`test "$(pgrep -c -x httpd)" = 2`))
	a.eventually("two pods are ready", func() error {
		pods, err := a.pods()
		if err != nil {
			return err
		}
		var statuses []corev1.PodStatus
		for _, p := range pods {
			ready := slices.ContainsFunc(p.Status.Conditions, func(c corev1.PodCondition) bool {
				return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue
			})
			if !ready || p.DeletionTimestamp != nil {
				statuses = append(statuses, p.Status)
			}
		}
		if len(pods)-len(statuses) != 2 {
			return fmt.Errorf("%d pods, of which these are not ready: %+v", len(pods), statuses)
		}
		return nil
	})
	a.eventually("a pod reaches the Service by name", a.succeeds(`nsenter --target "$(pgrep -o -x httpd)" --net --mount --root --wd /bin/sh -c 'timeout 20 wget -qO- http://web.default.svc.cluster.local'`))
}

func (a *application) pods() ([]corev1.Pod, error) {
	list, err := a.api.CoreV1().Pods("default").List(a.Context(), metav1.ListOptions{LabelSelector: "app=web"})
	return list.Items, err
}

// pids returns the process IDs of the application's containers.
func (a *application) pids() string {
	a.Helper()
	return a.run("pgrep -x httpd | sort -n | xargs")
}

// checkLimits compares the cgroup of a container with the limits in its manifest.
func (a *application) checkLimits() {
	a.Helper()
	got := a.run(`cd "/sys/fs/cgroup$(cut -d: -f3 /proc/"$(pgrep -o -x httpd)"/cgroup)"; cat memory.max cpu.max`)
	if want := "67108864\n50000 100000"; got != want {
		a.Errorf("memory.max and cpu.max are %q, want %q", got, want)
	}
}

// deletePods deletes the pods, and waits until they and their cgroups are gone and replaced.
func (a *application) deletePods() {
	a.Helper()
	pods, err := a.pods()
	a.check(err)
	for _, p := range pods {
		a.check(a.api.CoreV1().Pods(p.Namespace).Delete(a.Context(), p.Name, metav1.DeleteOptions{}))
	}
	a.eventually("the deleted pods are gone", func() error {
		now, err := a.pods()
		for _, p := range now {
			if slices.ContainsFunc(pods, func(old corev1.Pod) bool { return old.UID == p.UID }) {
				return fmt.Errorf("%s still exists: %+v", p.Name, p.Status)
			}
		}
		return err
	})
	cgroups := a.run("find /sys/fs/cgroup -ignore_readdir_race -type d -name '*pod*' -prune || true")
	for _, p := range pods {
		if strings.Contains(strings.ReplaceAll(cgroups, "_", "-"), string(p.UID)) {
			a.Errorf("the cgroup of %s is left:\n%s", p.Name, cgroups)
		}
	}
	a.waitUntilItWorks()
}
