// Package up tests the whole product end to end: `xebec up`, kubectl, the loss of a master and of a
// node, and `xebec down`.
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
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/test/internal/uptest"
)

type cluster struct{ *uptest.Cluster }

func TestCluster(t *testing.T) {
	c := &cluster{uptest.Start(t, "--ip-families", clusterFamilies())}
	c.Apply("testdata/web.yaml")
	c.Kubectl("rollout", "status", "deployment/web", "--timeout", uptest.Limit.String())

	t.Run("families", func(t *testing.T) { (&cluster{c.In(t)}).testFamilies() })
	t.Run("network policy", func(t *testing.T) { (&cluster{c.In(t)}).testPolicy() })
	if !t.Run("service", c.testService) {
		return
	}
	t.Run("autoscaling", func(t *testing.T) { (&cluster{c.In(t)}).testAutoscaling() })
	t.Run("ingress", func(t *testing.T) { (&cluster{c.In(t)}).testIngress(t) }) // before there is a pool
	t.Run("load balancer", c.testLoadBalancer)                                  // while both nodes are known to have a pod
	if !t.Run("rollout", c.testRollout) || !t.Run("leader dies", c.testLeaderDies) {
		return
	}
	t.Run("container dies", c.testContainerDies)
	t.Run("node goes", c.testNodeGoes)
	t.Run("image import", c.testImportWithNodeDown)
}

// A request to a node port reaches every pod, on both nodes.
func (c *cluster) testService(t *testing.T) {
	seen := map[string]bool{}
	c.Eventually("reach three pods on two nodes", func() error {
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
	c.Eventually("reach the pods from a master, as it does webhooks", func() error {
		return c.API.CoreV1().RESTClient().Get().AbsPath("/api/v1/namespaces/default/services/web:80/proxy/").Do(t.Context()).Error()
	})
}

// get asks the service at the first node.
func (c *cluster) get() (string, error) { return fetch(netip.AddrPortFrom(c.firstNode(), 30090)) }

func fetch(from netip.AddrPort) (string, error) {
	client := http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Get("http://" + from.String())
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	var b bytes.Buffer
	_, err = b.ReadFrom(resp.Body)
	return strings.TrimSpace(b.String()), err
}

func (c *cluster) testRollout(t *testing.T) {
	c.Kubectl("set", "env", "deployment/web", "GREETING=Second")
	c.Kubectl("rollout", "status", "deployment/web", "--timeout", uptest.Limit.String())
	c.answers("Second ")
	c.Kubectl("rollout", "undo", "deployment/web")
	c.Kubectl("rollout", "status", "deployment/web", "--timeout", uptest.Limit.String())
	c.answers("First ")
}

// answers waits until the Service's responses start with a prefix. Nodes learn of a rollout's end
// shortly after the API does.
func (c *cluster) answers(beginning string) {
	c.Helper()
	c.Eventually("answers of the new pods", func() error {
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
				_, err := c.API.CoreV1().ConfigMaps("default").Create(limited, &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: name}}, metav1.CreateOptions{})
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
			case <-time.After(uptest.Limit):
				t.Fatal("no write is acknowledged any more")
			}
		}
	}

	writes(50)
	leader := c.Leader()
	c.PowerOff(leader)
	writes(50)
	stop()
	r := <-results
	t.Logf("%s killed: longest gap between two acknowledged writes %v", leader, r.gap.Round(time.Millisecond))

	var list *corev1.ConfigMapList
	c.Eventually("the writes are listed", func() (err error) {
		list, err = c.API.CoreV1().ConfigMaps("default").List(t.Context(), metav1.ListOptions{})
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

	c.Up()
	c.Eventually(leader+" catches up", func() error {
		status := c.Status()
		for line := range strings.Lines(status) {
			words := strings.Fields(line)
			if len(words) == 7 && words[0] == leader && words[2] == "ready" && words[3] != "unreachable" {
				return nil
			}
		}
		return fmt.Errorf("status:\n%s", status)
	})
}

// running returns the service's pods that are running and not terminating.
func (c *cluster) running() ([]corev1.Pod, error) {
	pods, err := c.API.CoreV1().Pods("default").List(c.Context(), metav1.ListOptions{LabelSelector: "app=web"})
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(pods.Items, func(p corev1.Pod) bool { return p.DeletionTimestamp != nil || p.Status.Phase != corev1.PodRunning }), nil
}

// The container's process is killed on the node, behind the kubelet's back.
func (c *cluster) testContainerDies(t *testing.T) {
	var pod corev1.Pod
	c.Eventually("a pod runs", func() error {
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
		c.Eventually("the container runs again", func() error {
			p, err := c.API.CoreV1().Pods("default").Get(t.Context(), pod.Name, metav1.GetOptions{})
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
	c.PowerOff("node-2")
	c.Eventually("three pods run on node-1", func() error {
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
