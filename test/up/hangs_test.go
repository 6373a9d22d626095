package up

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vishvananda/netns"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/test/internal/uptest"
)

var hangTime = flag.Duration("up.hang", 0, "least duration of each fault in TestHangs")

// Each master's disk is frozen in turn, and then all open connections are dropped. Writes, watches
// and rollouts go on during each fault, no node turns NotReady and no container restarts.
func TestHangs(t *testing.T) {
	if *hangTime == 0 {
		t.Skip("run `make test-hangs`")
	}
	c := &cluster{uptest.New(t)}
	floating := c.Subnet.Host(200)
	c.Start("--api-address", floating.String())
	masters := []string{"master-1", "master-2", "master-3"}
	for _, name := range masters {
		c.moveToOwnDisk(name)
	}
	c.Apply("testdata/web.yaml")
	c.Kubectl("rollout", "status", "deployment/web", "--timeout", uptest.Limit.String())
	// The clients have no timeouts and no pings, so the cluster must end a request that hangs.
	t.Setenv("HTTP2_READ_IDLE_TIMEOUT_SECONDS", "0")
	c.API = c.clientOnNode(c.Subnet.Host(1).String() + ":6443")
	l := c.startLoad()
	l.write("balancer", c.API)
	direct := []func(){l.write("Service", c.clientOnNode("10.96.0.1")), l.write("API address", c.clientOnNode(floating.String()+":6443"))}
	l.report("no fault")

	for _, name := range masters {
		leaders := c.Kubectl("get", "-n", "kube-system", "lease", "kube-controller-manager", "kube-scheduler", "-o", "jsonpath={..holderIdentity}")
		t.Logf("leaders of the store, controllers and scheduler: %s %s", c.Leader(), leaders)
		l.observe(name+" frozen", func() {
			c.shell("fsfreeze --freeze " + filepath.Join(c.Dir, name))
			c.awaitStatus(name + ": the disk is stalled")
			c.awaitStatus("The disk of " + name + " is stalled") // the alert
		})
		c.shell("fsfreeze --unfreeze " + filepath.Join(c.Dir, name))
		c.awaitStatus("tolerates 1")
		l.report(name + " thawed")
	}

	for _, stop := range direct { // Without a balancer, only their own pings find a dead connection.
		stop()
	}
	l.observe("connections dropped", func() { c.dropConnections(masters) })
}

// clientOnNode returns a client that connects from a node. This host's route to Services may lead to
// another cluster.
func (c *cluster) clientOnNode(server string) *kubernetes.Clientset {
	config, err := clientcmd.BuildConfigFromFlags("https://"+server, c.Kubeconfig)
	c.must(err)
	node, err := netns.GetFromPid(c.Machine("node-1").PID)
	c.must(err)
	c.Cleanup(func() { node.Close() })
	config.QPS = -1
	config.Dial = func(ctx context.Context, network, address string) (conn net.Conn, err error) {
		var dialing sync.WaitGroup
		dialing.Go(func() {
			runtime.LockOSThread() // The thread ends with the goroutine.
			if err = netns.Set(node); err == nil {
				conn, err = new(net.Dialer).DialContext(ctx, network, address)
			}
		})
		dialing.Wait()
		return conn, err
	}
	return kubernetes.NewForConfigOrDie(config)
}

func (c *cluster) awaitStatus(text string) {
	c.Helper()
	c.Eventually("the status has "+text, func() error {
		if status := c.Status(); !strings.Contains(status, text) {
			return errors.New(status)
		}
		return nil
	})
}

// moveToOwnDisk restarts a master with its data, certificates and log on a new file system.
func (c *cluster) moveToOwnDisk(name string) {
	dir, scratch := filepath.Join(c.Dir, name), c.TempDir()
	c.PowerOff(name)
	c.shell(fmt.Sprintf("mkfs.ext4 -q -d %[1]s %[2]s/image 1G; mount -o loop %[2]s/image %[1]s", dir, scratch))
	c.Cleanup(func() {
		// The log is kept for the report of a failed test.
		defer c.shell(fmt.Sprintf("cp %[1]s/log %[2]s; umount --lazy %[1]s; cp %[2]s/log %[1]s", dir, scratch))
		c.PowerOff(name)
	})

	// This process thaws the disk when its input ends, and so also if the test is killed.
	thaw := exec.Command("setsid", "sh", "-c", "cat; fsfreeze --unfreeze "+dir)
	input, err := thaw.StdinPipe()
	c.must(err)
	c.must(thaw.Start())
	c.Cleanup(func() {
		input.Close()
		_ = thaw.Wait() // It fails if the disk is not frozen.
	})
	c.Up()
}

// dropConnections makes machines discard the packets of all TCP connections that they have now.
func (c *cluster) dropConnections(names []string) {
	var script string
	for _, name := range names {
		enter := fmt.Sprintf("nsenter --net=/proc/%d/ns/net ", c.Machine(name).PID)
		var in, out string
		for line := range strings.Lines(c.shell(enter + "ss -Htn state established")) {
			columns := strings.Fields(line)
			local, peer := netip.MustParseAddrPort(columns[2]).Port(), netip.MustParseAddrPort(columns[3]).Port()
			in += fmt.Sprintf("tcp sport %d tcp dport %d drop;", peer, local)
			out += fmt.Sprintf("tcp sport %d tcp dport %d drop;", local, peer)
		}
		script += fmt.Sprintf(`%s nft 'table inet hangs {
			chain in { type filter hook input priority 0; %s }
			chain out { type filter hook output priority 0; %s }
		}'`+"\n", enter, in, out)
	}
	c.shell(script)
}

// load runs activities until the test ends, and records their progress.
type load struct {
	*cluster
	running sync.WaitGroup

	mu    sync.Mutex
	steps map[string][]time.Time // by activity, starting with its last step before the last report
}

// startLoad rolls the Deployment web out again and again, and watches nodes and pods.
func (c *cluster) startLoad() *load {
	l := &load{cluster: c, steps: map[string][]time.Time{}}
	c.Cleanup(l.running.Wait)
	ctx, factory := c.Context(), informers.NewSharedInformerFactory(c.API, 0)
	onUpdate(ctx, l, factory.Core().V1().Nodes().Informer(), func(_, node *corev1.Node) {
		for _, condition := range node.Status.Conditions {
			if condition.Type == corev1.NodeReady && condition.Status != corev1.ConditionTrue {
				c.Errorf("%s is not ready: %s", node.Name, condition.Message)
			}
		}
	})
	l.begin("rollout")
	onUpdate(ctx, l, factory.Core().V1().Pods().Informer(), func(old, pod *corev1.Pod) {
		for _, s := range pod.Status.ContainerStatuses {
			if s.RestartCount > 0 {
				c.Errorf("container %s of %s has restarted", s.Name, pod.Name)
			}
		}
		if old.Status.Phase != corev1.PodRunning && pod.Status.Phase == corev1.PodRunning {
			l.step("rollout") // That took the controllers, the scheduler and a kubelet.
		}
	})
	l.running.Go(func() {
		deployments := c.API.AppsV1().Deployments("default")
		for wait.For(ctx, 100*time.Millisecond) {
			d, err := deployments.Get(ctx, "web", metav1.GetOptions{})
			if err == nil && d.Status.ObservedGeneration == d.Generation && d.Status.UpdatedReplicas == d.Status.Replicas {
				d.Spec.Template.Annotations = map[string]string{"generation": fmt.Sprint(d.Generation)}
				_, _ = deployments.Update(ctx, d, metav1.UpdateOptions{}) // The next round retries.
			}
		}
	})
	return l
}

func onUpdate[T any](ctx context.Context, l *load, informer cache.SharedIndexInformer, handle func(old, updated T)) {
	_, err := informer.AddEventHandler(cache.ResourceEventHandlerFuncs{UpdateFunc: func(old, updated any) { handle(old.(T), updated.(T)) }})
	l.must(err)
	l.running.Go(func() { informer.RunWithContext(ctx) })
}

// write keeps changing and watching a ConfigMap.
func (l *load) write(name string, api kubernetes.Interface) (stop func()) {
	ctx, cancel := context.WithCancel(l.Context())
	configMaps := api.CoreV1().ConfigMaps("default")
	own, err := configMaps.Create(ctx, &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{GenerateName: "load-"}}, metav1.CreateOptions{})
	l.must(err)
	writes, watch := "writes ("+name+")", "watch ("+name+")"
	l.begin(writes, watch)
	onUpdate(ctx, l, informers.NewSharedInformerFactory(api, 0).Core().V1().ConfigMaps().Informer(), func(_, _ any) { l.step(watch) })
	l.running.Go(func() {
		for i := 0; wait.For(ctx, 50*time.Millisecond); i++ {
			if _, err := configMaps.Patch(ctx, own.Name, types.MergePatchType, fmt.Appendf(nil, `{"data":{"i":"%d"}}`, i), metav1.PatchOptions{}); err == nil {
				l.step(writes)
			}
		}
	})
	return func() {
		cancel()
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.steps, writes)
		delete(l.steps, watch)
	}
}

func (l *load) begin(activities ...string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, activity := range activities {
		l.steps[activity] = []time.Time{time.Now()}
	}
}

func (l *load) step(activity string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if steps, ok := l.steps[activity]; ok {
		l.steps[activity] = append(steps, time.Now())
	}
}

// observe starts a fault, and reports when it has lasted for hangTime.
func (l *load) observe(phase string, fault func()) {
	l.Helper()
	lasted := time.After(*hangTime)
	fault()
	<-lasted
	l.report(phase)
}

// report waits until each activity has made more steps than can be under way, and logs its longest
// pause since the last report.
func (l *load) report(phase string) {
	l.Helper()
	const enough = 4
	now := time.Now()
	l.Eventually(phase, func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		for activity, steps := range l.steps {
			if len(steps) < enough || steps[len(steps)-enough].Before(now) {
				return fmt.Errorf("no progress of %s", activity)
			}
		}
		return nil
	})
	l.mu.Lock()
	defer l.mu.Unlock()
	var pauses []string
	for _, activity := range slices.Sorted(maps.Keys(l.steps)) {
		var longest time.Duration
		steps := l.steps[activity]
		for ; len(steps) > 1; steps = steps[1:] {
			longest = max(longest, steps[1].Sub(steps[0]))
		}
		l.steps[activity] = steps
		pauses = append(pauses, fmt.Sprintf("%s %.1f s", activity, longest.Seconds()))
	}
	l.Logf("%s: longest pause of %s", phase, strings.Join(pauses, ", "))
}
