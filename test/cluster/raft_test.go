package cluster

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/controllers"
	"github.com/xebec-io/xebec/internal/fence"
	"github.com/xebec-io/xebec/internal/kube/election"
	"github.com/xebec-io/xebec/internal/kube/informer"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

// raft simulates the leadership of the masters' store members, and the fence of their log.
type raft struct {
	mixed atomic.Bool

	mu      sync.Mutex
	term    uint64
	members map[string]*raftMember
	writes  map[uint64]int // in progress, by term
}

type raftMember struct {
	*raft
	known   election.Term
	cancels []context.CancelFunc
}

func newRaft() *raft { return &raft{members: map[string]*raftMember{}, writes: map[uint64]int{}} }

func (m *raftMember) Uniform() bool { return !m.mixed.Load() }

func (m *raftMember) Term(ctx context.Context) (election.Term, context.Context, context.CancelFunc) {
	m.mu.Lock()
	defer m.mu.Unlock()
	ctx, cancel := context.WithCancel(ctx)
	m.cancels = append(m.cancels, cancel)
	return m.known, ctx, cancel
}

// elect begins a term. The other members learn of it only by a call of tell.
func (r *raft) elect(leader string) (tell func()) {
	r.mu.Lock()
	r.term++
	term := r.term
	for r.writes[term-1] > 0 {
		r.mu.Unlock()
		time.Sleep(time.Millisecond)
		r.mu.Lock()
	}
	r.mu.Unlock()
	inform := func(leading bool) {
		r.mu.Lock()
		defer r.mu.Unlock()
		for name, m := range r.members {
			if leading == (name == leader) {
				for _, cancel := range m.cancels {
					cancel()
				}
				m.known, m.cancels = election.Term{Number: term, Leading: leading}, nil
			}
		}
	}
	inform(true)
	return func() { inform(false) }
}

// admit reports whether a request passes the fence. The next term begins only after done.
func (r *raft) admit(request *http.Request) (done func(), ok bool) {
	term := fence.Term(request.Context())
	r.mu.Lock()
	defer r.mu.Unlock()
	r.writes[term]++
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.writes[term]--
	}, request.Method == http.MethodGet || term == 0 || term == r.term
}

// throughLink keeps the informers of a standby on the master's link, where they can stall.
type throughLink struct{ informer.Source }

func (throughLink) Objects(runtime.Object) cache.ListerWatcher { return nil }

func (c *cluster) newRaftMaster(r *raft, name string, source informer.Source) *master {
	member := &raftMember{raft: r}
	r.members[name] = member
	m := c.newMaster(name, election.Timing{}, c.t.Output(), func(cfg *controllers.Config) { cfg.Raft, cfg.Shared = member, source })
	m.fence = r.admit
	return m
}

const managerLease = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/kube-controller-manager"

// withRaft runs a test in which a leads and b stands by.
func withRaft(t *testing.T, test func(c *cluster, r *raft, a, b *master)) {
	bubbletest.Run(t, func(t *testing.T) {
		c, r := startAPI(t), newRaft()
		a, b := c.newRaftMaster(r, "a", c.Shared()), c.newRaftMaster(r, "b", throughLink{c.Shared()})
		r.elect("a")()
		b.start()
		time.Sleep(2 * time.Second)
		a.start()
		c.leadsAfter(10*time.Second, "a")
		test(c, r, a, b)
	})
}

func (c *cluster) leadsAfter(d time.Duration, name string) {
	c.t.Helper()
	time.Sleep(d)
	c.expect(managerLease, "spec.holderIdentity", name)
}

func (c *cluster) expectPods(n int) {
	c.t.Helper()
	if pods := c.names(podsPath); len(pods) != n {
		c.t.Errorf("got the pods %v, want %d", pods, n)
	}
}

func TestRaftLeaderTakesOverWarmWhileTheOldOneStillActs(t *testing.T) {
	withRaft(t, func(c *cluster, r *raft, _, b *master) {
		b.inject(func(request *http.Request) fault {
			if request.Method == http.MethodGet && request.URL.Path == "/api/v1/pods" {
				c.t.Errorf("the new leader reads all pods: %s", request.URL)
			}
			return fault{}
		})
		r.elect("b")
		c.create(deploymentsPath, workload("web", "replicas: 3,", ""))
		c.leadsAfter(time.Second, "b")
		c.expectPods(3)
	})
}

func TestNewLeaderWaitsForTheWritesOfTheOldOne(t *testing.T) {
	for _, stall := range []time.Duration{5 * time.Second, 20 * time.Second} { // The second outlasts its patience.
		withRaft(t, func(c *cluster, r *raft, _, b *master) {
			resume := b.stall("pods")
			c.create(deploymentsPath, workload("web", "replicas: 3,", ""))
			time.Sleep(time.Second)
			r.elect("b")()
			c.leadsAfter(stall, "b")
			c.expectPods(3)
			resume()
			c.patch(deploymentsPath+"/web", `{"spec": {"replicas": 4}}`)
			time.Sleep(time.Second)
			c.expectPods(4)
		})
	}
}

func TestFollowerLeadsIfTheRaftLeaderDoesNot(t *testing.T) {
	withRaft(t, func(c *cluster, r *raft, a, _ *master) {
		a.stop()
		c.leadsAfter(12*time.Second, "b")
		c.expect(managerLease, "spec.leaseDurationSeconds", "15")
		a.start()
		c.leadsAfter(20*time.Second, "b") // It is not fenced.
		r.elect("a")()
		c.leadsAfter(3*time.Second, "a")
	})
}

// An older master or a kube-controller-manager keeps the annotation of its fenced predecessor.
func TestRaftLeaderWaitsForAHolderThatIsNotFenced(t *testing.T) {
	withRaft(t, func(c *cluster, r *raft, _, _ *master) {
		c.patch(managerLease, `{"spec": {"holderIdentity": "stock", "leaseDurationSeconds": 15, "renewTime": "2001-01-01T00:00:00.000000Z"}}`)
		r.elect("b")()
		c.leadsAfter(14*time.Second, "stock")
		c.leadsAfter(4*time.Second, "b")
	})
}

func TestIdleLeaderRarelyWrites(t *testing.T) {
	withRaft(t, func(c *cluster, r *raft, a, _ *master) {
		var writes atomic.Int32
		a.inject(func(request *http.Request) fault {
			if request.Method == http.MethodPut && strings.HasSuffix(request.URL.Path, managerLease) {
				writes.Add(1)
			}
			return fault{}
		})
		if c.leadsAfter(2*time.Minute, "a"); writes.Load() != 3 {
			c.t.Errorf("%d renewals in two minutes, want 3", writes.Load())
		}
		c.delete(managerLease)
		c.leadsAfter(4*time.Second, "a")
		r.mixed.Store(true)
		c.leadsAfter(2*time.Second, "a")
		c.expect(managerLease, "spec.leaseDurationSeconds", "15")
	})
}

func TestOnlyCandidateRarelyWrites(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c := startAPI(t)
		var joined atomic.Bool
		campaign := func(name string) (stop func()) {
			cfg := election.Config{Client: c, Name: "kube-controller-manager", Identity: name, Alone: func() bool { return !joined.Load() }}
			return c.run(func(ctx context.Context) error {
				return election.Run(ctx, cfg, func(ctx context.Context) error { <-ctx.Done(); return nil })
			})
		}
		stop := campaign("a")
		c.leadsAfter(time.Second, "a")
		version := c.field(managerLease, "metadata.resourceVersion")
		time.Sleep(10 * time.Second)
		c.expect(managerLease, "metadata.resourceVersion", version)
		joined.Store(true)
		stopOther := campaign("b")
		c.leadsAfter(time.Minute, "a")

		stopOther()
		stop()
		c.patch(managerLease, `{"spec": {"holderIdentity": "of-a-backup", "leaseDurationSeconds": 60}}`)
		campaign("c")
		c.leadsAfter(20*time.Second, "c")
	})
}

func TestRaftElectionsDoNotPostponeEvictions(t *testing.T) {
	withRaft(t, func(c *cluster, r *raft, _, _ *master) {
		c.node("one", "4")
		c.create(podsPath, barePod("a", "one", tolerateMaintenance))
		c.patch(nodesPath+"/one", maintenanceTaint)
		for _, leader := range []string{"b", "a", "a"} {
			c.expectPods(1)
			r.elect(leader)()
			c.leadsAfter(25*time.Second, leader)
		}
		c.expectPods(0)
	})
}

func TestDeposedLeaderReleasesTheLeaseToOlderMasters(t *testing.T) {
	withRaft(t, func(c *cluster, r *raft, _, _ *master) {
		r.mixed.Store(true)
		r.elect("older")()
		c.leadsAfter(time.Second, "")
	})
}

// unlistable is a store with a CronJob that cannot be decoded.
type unlistable struct{ informer.Source }

func (u unlistable) Objects(example runtime.Object) cache.ListerWatcher {
	if _, ok := example.(*batchv1.CronJob); !ok {
		return u.Source.Objects(example)
	}
	list := func(context.Context, metav1.ListOptions) (runtime.Object, error) { return nil, errors.New("damaged") }
	return cache.ToListWatcherWithWatchListSemantics(&cache.ListWatch{ListWithContextFunc: list}, u.Source.Objects(example))
}

func TestKindThatCannotBeListedDelaysNoTakeover(t *testing.T) {
	withRaft(t, func(c *cluster, r *raft, _, _ *master) {
		c.newRaftMaster(r, "c", unlistable{c.Shared()}).start()
		r.elect("c")()
		c.create(deploymentsPath, workload("web", "replicas: 3,", ""))
		c.leadsAfter(time.Second, "c")
		c.expectPods(3)
	})
}

func TestFollowerThatLagsLeavesALaterLeaderAlone(t *testing.T) {
	withRaft(t, func(c *cluster, r *raft, _, _ *master) {
		r.elect("a")
		c.leadsAfter(30*time.Second, "a")
	})
}
