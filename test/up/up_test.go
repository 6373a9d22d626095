// Package up tests the whole product end to end: `xebec up`, kubectl, the loss of a master and of a
// node, and `xebec down`. Only names and addresses differ from the defaults, so that it can run
// next to another cluster.
package up

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/xebec-io/xebec/internal/machine"
	"github.com/xebec-io/xebec/internal/namespacetest"
	"github.com/xebec-io/xebec/test/program"
)

// limit is what a step may take on a machine that is busy with something else.
const limit = 4 * time.Minute

// cluster is one that `xebec up` started.
type cluster struct {
	*testing.T
	xebec, name, dir, kubeconfig string
	subnet                       netip.Prefix
	api                          *kubernetes.Clientset
}

func start(t *testing.T) *cluster {
	t.Helper()
	namespacetest.Need(t)
	// Sockets have short names, so the directory must be near the root.
	dir, err := os.MkdirTemp("", "xebec")
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("NO_PROXY", "*") // whatever leads this machine to the internet does not lead to the cluster
	c := &cluster{
		T: t, xebec: program.Xebec(t), name: fmt.Sprint("xt", os.Getpid()), dir: filepath.Join(dir, "c"), kubeconfig: filepath.Join(dir, "kubeconfig"),
		subnet: netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 215, byte(os.Getpid()), 0}), 24),
	}
	t.Cleanup(func() {
		if t.Failed() {
			c.showLogs()
		}
		if out, err := exec.Command(c.xebec, "down", "--dir", c.dir).CombinedOutput(); err != nil {
			t.Errorf("down: %v\n%s", err, out)
		}
		c.checkGone()
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	t.Log(c.up())
	config, err := clientcmd.BuildConfigFromFlags("", c.kubeconfig)
	if err != nil {
		t.Fatal(err)
	}
	config.QPS = -1
	if c.api, err = kubernetes.NewForConfig(config); err != nil {
		t.Fatal(err)
	}
	return c
}

func (c *cluster) up() string {
	c.Helper()
	return c.run("up", "--isolated", "--name", c.name, "--dir", c.dir, "--subnet", c.subnet.String(), "--kubeconfig", c.kubeconfig, "--example=false")
}

// checkGone looks for what `xebec down` should have removed.
func (c *cluster) checkGone() {
	c.Helper()
	links, err := netlink.LinkList()
	if err != nil {
		c.Error(err)
	}
	for _, l := range links {
		if a := l.Attrs(); a.Name == c.name+"0" {
			c.Errorf("link %s is left", a.Name)
		}
	}
	routes, err := netlink.RouteList(nil, netlink.FAMILY_V4)
	if err != nil {
		c.Error(err)
	}
	own := c.subnet.Addr().As4()
	metric := int(own[1])<<16 | int(own[2])<<8 | 1 // of the routes to pods and services, which other clusters have as well
	for _, r := range routes {
		if r.Dst == nil {
			continue
		}
		if to, _ := netip.AddrFromSlice(r.Dst.IP.To4()); c.subnet.Contains(to) || r.Priority == metric {
			c.Errorf("route %v is left", r)
		}
	}
	if left, _ := filepath.Glob("/sys/fs/cgroup/*/" + c.name); len(left) > 0 {
		c.Errorf("control groups are left: %v", left)
	}
	if _, err := os.Stat(c.dir); !os.IsNotExist(err) {
		c.Errorf("files are left: %v", err)
	}
	mounts, err := os.ReadFile("/proc/self/mounts")
	if err != nil || bytes.Contains(mounts, []byte(c.dir)) {
		c.Errorf("mounts are left (%v):\n%s", err, mounts)
	}
	if left, _ := exec.Command("pgrep", "-af", c.dir).Output(); len(left) > 0 {
		c.Errorf("processes are left:\n%s", left)
	}
}

// run runs a command of xebec and returns what it printed.
func (c *cluster) run(args ...string) string {
	c.Helper()
	out, err := exec.Command(c.xebec, args...).CombinedOutput()
	if err != nil {
		c.Fatalf("xebec %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

func (c *cluster) kubectl(args ...string) string {
	c.Helper()
	return c.run(append([]string{"kubectl", "--kubeconfig", c.kubeconfig}, args...)...)
}

// eventually waits until ok returns nil.
func (c *cluster) eventually(what string, ok func() error) {
	c.Helper()
	var err error
	for end := time.Now().Add(limit); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		if err = ok(); err == nil {
			return
		}
	}
	c.Fatalf("%s: %v", what, err)
}

func (c *cluster) showLogs() {
	logs, _ := filepath.Glob(filepath.Join(c.dir, "*", machine.LogFile))
	for _, name := range logs {
		text, _ := os.ReadFile(name)
		c.Logf("%s:\n%s", name, text[max(0, len(text)-4000):])
	}
}

func TestCluster(t *testing.T) {
	c := start(t)
	c.kubectl("apply", "-f", "testdata/web.yaml")
	c.kubectl("rollout", "status", "deployment/web", "--timeout", limit.String())

	if !t.Run("service", c.testService) || !t.Run("rollout", c.testRollout) || !t.Run("leader dies", c.testLeaderDies) {
		return
	}
	t.Run("container dies", c.testContainerDies)
	t.Run("node goes", c.testNodeGoes)
	t.Run("image import", c.testImportWithNodeDown)
}

// A request to a node port reaches every pod, on both nodes.
func (c *cluster) testService(t *testing.T) {
	seen := map[string]bool{}
	c.eventually("reach three pods on two nodes", func() error {
		answer, err := c.get()
		if err != nil {
			return err
		}
		seen[answer] = true
		nodes := map[string]bool{}
		for a := range seen {
			nodes[a[strings.LastIndex(a, " "):]] = true
		}
		if len(seen) < 3 || len(nodes) < 2 {
			return fmt.Errorf("so far: %v", seen)
		}
		return nil
	})
	c.eventually("reach the pods from a master, as it does webhooks", func() error {
		return c.api.CoreV1().RESTClient().Get().AbsPath("/api/v1/namespaces/default/services/web:80/proxy/").Do(t.Context()).Error()
	})
}

// get asks the service at the first node.
func (c *cluster) get() (string, error) {
	client := http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	node := c.subnet.Addr().As4()
	node[3] = 101
	resp, err := client.Get(fmt.Sprintf("http://%s:30090", netip.AddrFrom4(node)))
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	var b bytes.Buffer
	_, err = b.ReadFrom(resp.Body)
	return strings.TrimSpace(b.String()), err
}

func (c *cluster) testRollout(t *testing.T) {
	c.kubectl("set", "env", "deployment/web", "GREETING=Second")
	c.kubectl("rollout", "status", "deployment/web", "--timeout", limit.String())
	c.answers("Second ")
	c.kubectl("rollout", "undo", "deployment/web")
	c.kubectl("rollout", "status", "deployment/web", "--timeout", limit.String())
	c.answers("First ")
}

// answers waits until the Service's responses start with a prefix. Nodes learn of a rollout's end
// shortly after the API does.
func (c *cluster) answers(beginning string) {
	c.Helper()
	c.eventually("answers of the new pods", func() error {
		answer, err := c.get()
		if err == nil && !strings.HasPrefix(answer, beginning) {
			err = fmt.Errorf("got %q", answer)
		}
		return err
	})
}

// The leading master is killed under write load. No acknowledged write is lost, the writer
// continues, and the master returns.
func (c *cluster) testLeaderDies(t *testing.T) {
	ctx, stop := context.WithCancel(t.Context())
	type result struct {
		written []string
		gap     time.Duration
	}
	results, wrote := make(chan result, 1), make(chan struct{}, 1)
	go func() {
		var r result
		last := time.Now()
		for i := 0; ctx.Err() == nil; i++ {
			name := "write-" + strconv.Itoa(i)
			for ctx.Err() == nil {
				limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
				_, err := c.api.CoreV1().ConfigMaps("default").Create(limited, &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: name}}, metav1.CreateOptions{})
				cancel()
				if err == nil || apierrors.IsAlreadyExists(err) { // the second: an earlier try took effect, and its answer was lost
					r.written = append(r.written, name)
					r.gap, last = max(r.gap, time.Since(last)), time.Now()
					select {
					case wrote <- struct{}{}:
					default:
					}
					break
				}
			}
		}
		results <- r
	}()
	writes := func(n int) {
		t.Helper()
		for range n {
			select {
			case <-wrote:
			case <-time.After(limit):
				t.Fatal("no write is acknowledged any more")
			}
		}
	}

	writes(50)
	leader := c.leader()
	m, alive, err := machine.Find(filepath.Join(c.dir, leader))
	if err != nil || !alive {
		t.Fatalf("%s: %v, %v", leader, alive, err)
	}
	if err := m.Kill(); err != nil {
		t.Fatal(err)
	}
	writes(50)
	stop()
	r := <-results
	t.Logf("%s killed: longest gap between two acknowledged writes %v", leader, r.gap.Round(time.Millisecond))

	var list *corev1.ConfigMapList
	c.eventually("the writes are listed", func() (err error) {
		list, err = c.api.CoreV1().ConfigMaps("default").List(t.Context(), metav1.ListOptions{})
		return err
	})
	have := map[string]bool{}
	for _, m := range list.Items {
		have[m.Name] = true
	}
	for _, name := range r.written {
		if !have[name] {
			t.Errorf("%s was acknowledged and is lost", name)
		}
	}

	c.up()
	c.eventually(leader+" catches up", func() error {
		status := c.status()
		for line := range strings.Lines(status) {
			words := strings.Fields(line)
			if len(words) == 6 && words[0] == leader && words[2] == "ready" && words[3] != "unreachable" {
				return nil
			}
		}
		return fmt.Errorf("status:\n%s", status)
	})
}

// status returns the output of `xebec status`, even if a part of the cluster times out.
func (c *cluster) status() string {
	out, _ := exec.Command(c.xebec, "status", "--dir", c.dir).CombinedOutput()
	return string(out)
}

// leader returns the name of the master that leads the store.
func (c *cluster) leader() (name string) {
	c.Helper()
	c.eventually("the store has a leader", func() error {
		status := c.status()
		for line := range strings.Lines(status) {
			if words := strings.Fields(line); len(words) == 6 && words[3] == "leader" {
				name = words[0]
				return nil
			}
		}
		return fmt.Errorf("status:\n%s", status)
	})
	return name
}

// running returns the service's pods that are running and not terminating.
func (c *cluster) running() ([]corev1.Pod, error) {
	pods, err := c.api.CoreV1().Pods("default").List(c.Context(), metav1.ListOptions{LabelSelector: "app=web"})
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(pods.Items, func(p corev1.Pod) bool { return p.DeletionTimestamp != nil || p.Status.Phase != corev1.PodRunning }), nil
}

// The container's process is killed on the node, behind the kubelet's back.
func (c *cluster) testContainerDies(t *testing.T) {
	var pod corev1.Pod
	c.eventually("a pod runs", func() error {
		pods, err := c.running()
		if err == nil && len(pods) == 0 {
			err = errors.New("there is none")
		}
		if err == nil {
			pod = pods[0]
		}
		return err
	})
	restarts := pod.Status.ContainerStatuses[0].RestartCount
	pids, err := exec.Command("pgrep", "-f", "^/xebec hello").Output()
	if err != nil {
		t.Fatalf("find the containers: %v", err)
	}
	for _, pid := range strings.Fields(string(pids)) {
		environment, err := os.ReadFile("/proc/" + pid + "/environ")
		if err != nil || !bytes.Contains(environment, []byte("POD_NAME="+pod.Name+"\x00")) {
			continue
		}
		if out, err := exec.Command("kill", "-9", pid).CombinedOutput(); err != nil {
			t.Fatalf("kill: %v\n%s", err, out)
		}
		c.eventually("the container runs again", func() error {
			p, err := c.api.CoreV1().Pods("default").Get(t.Context(), pod.Name, metav1.GetOptions{})
			if err != nil {
				return err
			}
			if s := p.Status.ContainerStatuses[0]; s.RestartCount <= restarts || s.State.Running == nil {
				return fmt.Errorf("restarts %d, state %+v", s.RestartCount, s.State)
			}
			return nil
		})
		return
	}
	t.Fatalf("no process belongs to pod %s", pod.Name)
}

// A node is switched off: its pods run on the other one.
func (c *cluster) testNodeGoes(t *testing.T) {
	m, alive, err := machine.Find(filepath.Join(c.dir, "node-2"))
	if err != nil || !alive {
		t.Fatalf("node-2: %v, %v", alive, err)
	}
	if err := m.Kill(); err != nil {
		t.Fatal(err)
	}
	c.eventually("three pods run on node-1", func() error {
		pods, err := c.running()
		here := 0
		for _, p := range pods {
			if p.Spec.NodeName == "node-1" {
				here++
			}
		}
		if err == nil && here != 3 {
			err = fmt.Errorf("%d do", here)
		}
		return err
	})
}
