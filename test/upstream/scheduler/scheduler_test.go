//go:build scheduler

package scheduler

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"
	"sigs.k8s.io/yaml"
)

var (
	reference = flag.String("reference", "", "path of kube-scheduler")
	firstSeed = flag.Uint64("seed", 1, "first seed")
	seeds     = flag.Uint64("seeds", 40, "number of clusters")
)

const podsPerCluster = 25

func TestAgreesWithKubeScheduler(t *testing.T) {
	if *reference == "" {
		t.Fatal("-reference is missing: run make upstream-scheduler")
	}
	var mu sync.Mutex
	outcomes := map[string]int{}
	t.Cleanup(func() { t.Log("outcomes:", outcomes) })
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			g := generator{rand.New(rand.NewPCG(seed, 0))}
			c := newCluster(t, g)
			for i := range podsPerCluster {
				p := probe{pod: g.pendingPod(fmt.Sprint("probe-", i), c.nodes)}
				if g.oneIn(6) {
					p.claim = new(g.claim())
				}
				if g.oneIn(3) {
					p.storage = g.storage(c.nodes)
				}
				if g.oneIn(3) {
					c.share(g, p.pod)
				}
				// A scheduler's cache may not show the restored cluster yet. A real difference stays.
				outcome, err := c.compare(p)
				for range 3 {
					if err != nil {
						t.Logf("comparing %s again: %v", p.pod.Name, err)
						time.Sleep(time.Second)
						outcome, err = c.compare(p)
					}
				}
				if err != nil {
					manifest, _ := yaml.Marshal([]any{p.pod, p.storage})
					t.Fatalf("%v\n%s\nreplay: make upstream-scheduler SCHEDULER_FLAGS='-seed=%d -seeds=1'", err, manifest, seed)
				}
				mu.Lock()
				outcomes[outcome]++
				if len(p.storage.Claims)+len(p.pod.Spec.Volumes) > 0 {
					outcomes[outcome+" with volumes"]++
				}
				mu.Unlock()
			}
		})
	}
}

// probe is a pod to schedule, with the spec of its ResourceClaim and with its storage if it has any.
type probe struct {
	pod     *corev1.Pod
	claim   *resourcev1.ResourceClaimSpec
	storage storage
}

// verdict is what a scheduler did with a pod.
type verdict struct {
	node    string // where it was bound or, with victims, nominated
	victims string
	reasons string // if it has no node
}

func (c *cluster) compare(p probe) (outcome string, _ error) {
	our := c.schedule(p, ours, "")
	if our.node == "" || our.victims != "" {
		if their := c.schedule(p, stock, ""); their != our {
			return "", fmt.Errorf("the verdicts differ:\nours:  %+v\nstock: %+v", our, their)
		}
		if our.victims != "" {
			return "preempted", nil
		}
		return "unschedulable", nil
	}
	// A scheduler takes a pod's nominated node if its filters accept that. Unlike a node selector,
	// the nomination does not change the domains of topology spread constraints.
	if their := c.schedule(p, stock, our.node); their != our {
		return "", fmt.Errorf("kube-scheduler does not accept %s: %+v", our.node, their)
	}
	their := c.schedule(p, stock, "")
	if our = c.schedule(p, ours, their.node); our != their {
		return "", fmt.Errorf("our scheduler does not accept %s: %+v", their.node, our)
	}
	return "bound", nil
}

// schedule submits a pod to a scheduler, and afterwards restores the cluster.
func (c *cluster) schedule(p probe, scheduler, nominated string) (v verdict) {
	pod, pods := p.pod.DeepCopy(), c.CoreV1().Pods(p.pod.Namespace)
	pod.Name, pod.GenerateName = "", pod.Name+"-"
	pod.Spec.SchedulerName = scheduler
	pod.Spec.SchedulingGates = []corev1.PodSchedulingGate{{Name: "example.com/setup"}}
	if p.claim != nil {
		claims := c.ResourceV1().ResourceClaims(pod.Namespace)
		claim, err := claims.Create(c.ctx, &resourcev1.ResourceClaim{ObjectMeta: metav1.ObjectMeta{GenerateName: "claim-"}, Spec: *p.claim}, create)
		c.must(claim, err)
		pod.Spec.ResourceClaims = []corev1.PodResourceClaim{{Name: "c", ResourceClaimName: &claim.Name}}
		defer func() {
			c.must(claims.Patch(c.ctx, claim.Name, types.MergePatchType, []byte(noFinalizers), metav1.PatchOptions{}))
			c.must(nil, claims.Delete(c.ctx, claim.Name, metav1.DeleteOptions{}))
		}()
	}
	made := c.provide(pod, p.storage)
	defer c.discard(&made)
	pod, err := pods.Create(c.ctx, pod, create)
	c.must(pod, err)
	c.must(pods.Patch(c.ctx, pod.Name, types.MergePatchType, fmt.Appendf(nil, `{"status": {"nominatedNodeName": %q}}`, nominated), metav1.PatchOptions{}, "status"))
	c.must(pods.Patch(c.ctx, pod.Name, types.MergePatchType, []byte(`{"spec": {"schedulingGates": null}}`), metav1.PatchOptions{}))

	pod = c.await(pod, func(pod *corev1.Pod) bool {
		c.provision(&made)
		return pod.Spec.NodeName != "" || failure(pod) != ""
	})
	var victims []string
	switch {
	case pod.Spec.NodeName != "":
		v.node = pod.Spec.NodeName
	case pod.Status.NominatedNodeName != "" && !strings.Contains(failure(pod), "preemptionPolicy=Never"):
		v.node = pod.Status.NominatedNodeName
		c.await(pod, func(pod *corev1.Pod) bool {
			c.provision(&made)
			victims = append(victims, c.endVictims()...)
			return pod.Spec.NodeName != ""
		})
	default:
		v.reasons, _, _ = strings.Cut(failure(pod), ". ") // the rest is about preemption
	}
	c.kill(pod)
	slices.Sort(victims)
	for _, name := range victims {
		c.addBound(c.bound[name])
	}
	v.victims = strings.Join(victims, " ")
	return v
}

// failure returns why a scheduler rejected the pod, or "".
func failure(pod *corev1.Pod) string {
	for _, c := range pod.Status.Conditions {
		// The claims exist, so a scheduler that misses one will try again.
		missed := strings.Contains(c.Message, "could not find ResourceClaim") || strings.Contains(c.Message, `" not found`)
		if c.Type == corev1.PodScheduled && c.Reason == corev1.PodReasonUnschedulable && !missed {
			return c.Message
		}
	}
	return ""
}

func (c *cluster) await(pod *corev1.Pod, done func(*corev1.Pod) bool) *corev1.Pod {
	c.t.Helper()
	err := wait.PollUntilContextTimeout(c.ctx, 10*time.Millisecond, 2*time.Minute, true, func(context.Context) (_ bool, err error) {
		pod, err = c.CoreV1().Pods(pod.Namespace).Get(c.ctx, pod.Name, metav1.GetOptions{})
		return err == nil && done(pod), err
	})
	if err != nil {
		c.t.Fatalf("wait for pod %s of scheduler %s: %v; its status: %+v", pod.Name, pod.Spec.SchedulerName, err, pod.Status)
	}
	return pod
}

// endVictims removes the terminating pods, as their kubelets would, and returns their names.
func (c *cluster) endVictims() (names []string) {
	pods, err := c.CoreV1().Pods("").List(c.ctx, metav1.ListOptions{})
	c.must(pods, err)
	for _, pod := range pods.Items {
		if pod.DeletionTimestamp != nil {
			c.kill(&pod)
			names = append(names, pod.Name)
		}
	}
	return names
}

func (c *cluster) kill(pod *corev1.Pod) {
	c.must(nil, c.CoreV1().Pods(pod.Namespace).Delete(c.ctx, pod.Name, *metav1.NewDeleteOptions(0)))
}
