package volumes

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/test/internal/uptest"
)

var (
	kills = flag.Int("volumes.kills", 4, "number of kills during provisioning and deletion")
	seed  = flag.Uint64("volumes.seed", 1, "seed for the victims and the users' choices; it does not fix the timing")
)

const (
	userCount = 3
	// exitWrongData is the exit status of a pod that does not find its own data in its volume.
	exitWrongData = 42
)

// Users create and delete claims while masters, nodes and the driver are killed. No volume is bound
// twice, each claim keeps its data, and in the end exactly the volumes of the remaining claims exist.
func (c cluster) testKills() {
	c.Logf("seed %d", *seed)
	ctx, cancel := context.WithCancel(c.Context())
	var working sync.WaitGroup
	defer working.Wait()
	defer cancel()
	more, finish := context.WithCancel(ctx)
	defer finish()
	changes := make(chan struct{}) // a user is about to create or delete a claim
	users := make([]*user, userCount)
	for i := range users {
		u := &user{cluster: c, id: i, rand: rand.New(rand.NewPCG(*seed, uint64(1+i))), changes: changes}
		users[i] = u
		working.Go(func() {
			for more.Err() == nil {
				if err := u.cycle(ctx); err != nil && ctx.Err() == nil {
					c.Errorf("user %d: %v", i, err)
					finish()
				}
			}
		})
	}

	k := killer{cluster: c, rand: rand.New(rand.NewPCG(*seed, 0)), processKills: map[string]int{}}
	for n := 0; n < *kills && more.Err() == nil; n++ {
		select {
		case <-changes:
			k.kill(n)
		case <-more.Done():
		}
	}
	finish()
	working.Wait()
	if c.Failed() {
		c.Fatal(c.Kubectl("describe", "pods,pvc,pv"))
	}

	var kept []string
	claims := 0
	for _, u := range users {
		kept, claims = append(kept, u.kept...), claims+u.claims
	}
	c.Eventually("only the volumes of the remaining claims exist", func() error { return c.onlyVolumesOf(kept) })
	for _, u := range users {
		for len(u.kept) > 0 {
			c.must(u.checkAndDelete(ctx))
		}
	}
	c.Eventually("nothing is left of the volumes", func() error { return c.onlyVolumesOf(nil) })
	c.Logf("%d kills during the lives of %d claims", *kills, claims)
}

// killer takes turns with its four kinds of kills, in a random order.
type killer struct {
	cluster
	rand         *rand.Rand
	order        []int
	processKills map[string]int // by node, since its last boot
}

// kill strikes up to half a second after a user's request, and returns when the victim runs again.
func (k *killer) kill(n int) {
	if n%4 == 0 {
		k.order = k.rand.Perm(4)
	}
	master, node := masters[k.rand.IntN(len(masters))], nodes[k.rand.IntN(len(nodes))]
	time.Sleep(time.Duration(k.rand.Int64N(int64(500 * time.Millisecond))))
	log := func(victim string) { k.Logf("%s kill %d: %s", time.Now().Format("15:04:05.000"), n+1, victim) }
	switch kind := k.order[n%4]; {
	case kind == 0:
		log(master)
		k.PowerOff(master)
		k.Up()
	case kind == 1:
		log("the driver on " + node)
		// The process of the previous pod may be exiting.
		k.Eventually("kill the driver", func() error { return syscall.Kill(k.process(node, driverCommand...), syscall.SIGKILL) })
		// A new pod starts at once, while the old one's back-off would grow to five minutes.
		k.Eventually("delete the driver's pod", func() error {
			return k.API.CoreV1().Pods(metav1.NamespaceSystem).DeleteCollection(k.Context(), metav1.DeleteOptions{},
				metav1.ListOptions{LabelSelector: driverSelector, FieldSelector: "spec.nodeName=" + node})
		})
	case kind == 2 && k.processKills[node] < 3: // after that, the machine's back-off gets long
		log("the process of " + node)
		k.processKills[node]++
		k.killNodeProcess(node)
	default:
		log(node)
		k.processKills[node] = 0
		k.PowerOff(node)
		k.Up()
	}
}

// user works on claims of its own, one at a time, and retries each request until it succeeds.
type user struct {
	cluster
	id      int
	rand    *rand.Rand
	changes chan<- struct{}
	claims  int      // how many it has created
	kept    []string // the claims that hold their own names as data, oldest first
}

// cycle creates a claim and a pod. It either deletes both in the middle of provisioning, or keeps the
// claim and deletes an older one.
func (u *user) cycle(ctx context.Context) error {
	u.claims++
	name, class := fmt.Sprintf("user%d-%d", u.id, u.claims), []string{"local", "local-fixed"}[u.rand.IntN(2)]
	u.announce()
	if err := create(ctx, u.API.CoreV1().PersistentVolumeClaims("default").Create, newClaim(name, class)); err != nil {
		return err
	}
	write := shellPod(name+"-write", name, "[ -s /data/owner ] || echo "+name+" >/data/owner; /bin/sync /data/owner /data && "+checkOwner(name))
	if u.rand.IntN(2) == 0 {
		err := create(ctx, u.API.CoreV1().Pods("default").Create, write)
		wait.For(ctx, time.Duration(u.rand.Int64N(int64(500*time.Millisecond))))
		return errors.Join(err, u.deleteClaim(ctx, name), remove(ctx, u.API.CoreV1().Pods("default").Delete, write.Name))
	}
	if err := u.runPod(ctx, write); err != nil {
		return err
	}
	if u.kept = append(u.kept, name); len(u.kept) > 2 {
		return u.checkAndDelete(ctx)
	}
	return nil
}

// checkAndDelete reads the oldest claim's data with a new pod, and deletes the claim.
func (u *user) checkAndDelete(ctx context.Context) error {
	name := u.kept[0]
	u.kept = u.kept[1:]
	if err := u.runPod(ctx, shellPod(name+"-read", name, checkOwner(name))); err != nil {
		return err
	}
	u.announce()
	return u.deleteClaim(ctx, name)
}

func checkOwner(name string) string {
	return fmt.Sprintf(`{ read owner </data/owner; [ "$owner" = %s ] || exit %d; }`, name, exitWrongData)
}

func (u *user) announce() {
	select {
	case u.changes <- struct{}{}:
	default: // the killer is busy
	}
}

// runPod creates a pod, waits until it has succeeded, and deletes it.
func (u *user) runPod(ctx context.Context, pod *corev1.Pod) error {
	pods := u.API.CoreV1().Pods("default")
	if err := create(ctx, pods.Create, pod); err != nil {
		return err
	}
	wrongData := func(s corev1.ContainerStatus) bool {
		return slices.ContainsFunc([]*corev1.ContainerStateTerminated{s.State.Terminated, s.LastTerminationState.Terminated},
			func(t *corev1.ContainerStateTerminated) bool { return t != nil && t.ExitCode == exitWrongData })
	}
	lost := false
	err := wait.Until(ctx, uptest.Limit, func(ctx context.Context) error {
		got, err := pods.Get(ctx, pod.Name, metav1.GetOptions{})
		if err != nil {
			return err
		}
		if lost = slices.ContainsFunc(got.Status.ContainerStatuses, wrongData); !lost && got.Status.Phase != corev1.PodSucceeded {
			return fmt.Errorf("pod %s is %s", pod.Name, got.Status.Phase)
		}
		return nil
	})
	if lost {
		return fmt.Errorf("pod %s did not find the data of its claim", pod.Name)
	} else if err != nil {
		return err
	}
	return remove(ctx, pods.Delete, pod.Name)
}

func (u *user) deleteClaim(ctx context.Context, name string) error {
	return remove(ctx, u.API.CoreV1().PersistentVolumeClaims("default").Delete, name)
}

// create retries a creation. An attempt whose response was lost may have taken effect.
func create[T any](ctx context.Context, call func(context.Context, T, metav1.CreateOptions) (T, error), object T) error {
	return wait.Until(ctx, uptest.Limit, func(ctx context.Context) error {
		if _, err := call(ctx, object, metav1.CreateOptions{}); !apierrors.IsAlreadyExists(err) {
			return err
		}
		return nil
	})
}

func remove(ctx context.Context, call func(context.Context, string, metav1.DeleteOptions) error, name string) error {
	return wait.Until(ctx, uptest.Limit, func(ctx context.Context) error {
		if err := call(ctx, name, metav1.DeleteOptions{}); !apierrors.IsNotFound(err) {
			return err
		}
		return nil
	})
}
