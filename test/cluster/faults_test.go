package cluster

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/internal/kube/election"
	"github.com/xebec-io/xebec/internal/kube/informer"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

var (
	firstSeed = flag.Uint64("cluster.seed", 1, "first seed of the fault tests")
	seedCount = flag.Uint64("cluster.seeds", 2, "number of seeds that each fault test runs")
)

const (
	// faultTime is how long, on the fake clock, faults are injected and users act.
	faultTime = 8 * time.Minute
	// convergenceTime allows for a few maximal back-offs of informers and work queues in a row.
	convergenceTime = 4 * time.Minute
)

// TestFaults runs two masters over faulty links while users work with the cluster. The users, in
// users_test.go, check the safety invariants as they go. Then the faults stop, and everything must
// converge.
//
// A seed fixes the random choices, but not the order in which goroutines run.
func TestFaults(t *testing.T) { forEachSeed(t, (*scenario).play) }

func forEachSeed(t *testing.T, play func(*scenario)) {
	for seed := *firstSeed; seed < *firstSeed+*seedCount; seed++ {
		passed := t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) { play(newScenario(t, seed)) })
		})
		if !passed {
			t.Errorf("seed %d failed; replay: go test ./test/cluster -run %s -count=10 -cluster.seeds=1 -cluster.seed=%[1]d", seed, t.Name())
		}
	}
}

// scenario is one run of a fault test. Users and faults take turns in the test's goroutine.
type scenario struct {
	*cluster
	rand    *rand.Rand
	masters []*master
	raft    *raft             // nil with an odd seed: the masters have only the Lease, and no standby
	kept    map[string]string // UIDs, by path, of the objects that nobody may delete
	leaders sync.Map          // lease name -> the *master that wrote it last
}

// user is a simulated user that works on its own set of objects.
type user interface {
	// step takes one random action. It does not wait for the controllers.
	step()
	// converged returns why the user's objects are not in their final state yet, or nil.
	converged() error
}

func newScenario(t *testing.T, seed uint64) *scenario {
	s := &scenario{cluster: startAPI(t), rand: rand.New(rand.NewPCG(seed, 0)), kept: map[string]string{}}
	// Events are sent without a context. One that the link delays outlives its master, and synctest
	// requires all goroutines to end.
	t.Cleanup(func() { time.Sleep(time.Minute) })
	s.provisioner()
	if seed%2 == 0 {
		s.raft = newRaft()
		s.masters = []*master{s.newRaftMaster(s.raft, "a", throughLink{s.Shared()}), s.newRaftMaster(s.raft, "b", pick[informer.Source](s, s.Shared(), throughLink{s.Shared()}))}
		s.raft.elect("a")()
	} else {
		s.masters = []*master{s.newMaster("a", election.Timing{}, t.Output()), s.newMaster("b", election.Timing{}, t.Output())}
	}
	for _, m := range s.masters {
		m.observe = func(r *http.Request, status int) { s.checkLeader(m, r, status) }
		m.start()
		time.Sleep(time.Second)
	}
	return s
}

func (s *scenario) play() {
	nodes, namespaces := s.newNodeUser(), &namespaceUser{s}
	users := append(s.newUsers(), nodes, namespaces)
	faults := s.newFaults(watchedResources...)
	for end := time.Now().Add(faultTime); time.Now().Before(end) && !s.t.Failed(); {
		faults.step()
		nodes.step()        // its script has fixed times
		namespaces.ensure() // as soon as the old one is gone
		pick(s, users...).step()
		time.Sleep(s.duration(3 * time.Second))
	}
	s.converge(faults, users)
}

// converge stops the faults, and waits until all users have what they want.
func (s *scenario) converge(faults *faults, users []user) {
	// Later actions and leaders cover up a controller that is stuck, so end with a burst of faults.
	faults.stop()
	faults.failOneIn(2)
	for _, u := range slices.Concat(users, users, users) {
		u.step()
		time.Sleep(500 * time.Millisecond)
	}
	faults.stop()
	s.logf("the faults stop")
	for end := time.Now().Add(convergenceTime); !s.t.Failed(); time.Sleep(5 * time.Second) {
		err := s.nothingIsStuck()
		for _, u := range users {
			err = errors.Join(err, u.converged())
		}
		if err == nil {
			break
		}
		if time.Now().After(end) {
			s.t.Errorf("not converged %v after the faults stopped:\n%v", convergenceTime, err)
		}
	}
	for path := range s.kept {
		s.release(path)
	}
}

// checkLeader fails the test if a master writes while another one holds the lease. The user agent of
// a request is the name of its lease.
func (s *scenario) checkLeader(m *master, r *http.Request, status int) {
	switch {
	case r.Method == http.MethodGet, strings.Contains(r.URL.Path, "/events"):
	case strings.Contains(r.URL.Path, "/kube-system/leases"):
		if status < http.StatusMultipleChoices {
			s.leaders.Store(r.UserAgent(), m)
		}
	default:
		if leader, _ := s.leaders.Load(r.UserAgent()); leader != m {
			s.t.Errorf("%s %s by a %s that does not hold the lease", r.Method, r.URL.Path, r.UserAgent())
		}
	}
}

// nothingIsStuck looks for objects that wait for a finalizer or for their deletion.
func (s *scenario) nothingIsStuck() (err error) {
	for _, collection := range []string{
		namespacesPath, podsPath, claimsPath, configMapsPath, secretsPath, jobsPath,
		deploymentsPath, statefulSetsPath, appsPath + "/replicasets", appsPath + "/daemonsets",
	} {
		for _, obj := range s.list(collection) {
			orphan := len(obj.GetOwnerReferences()) == 0
			if obj.GetDeletionTimestamp() != nil || orphan && slices.Contains(obj.GetFinalizers(), batchv1.JobTrackingFinalizer) {
				err = errors.Join(err, fmt.Errorf("%s/%s is stuck with the finalizers %v", collection, obj.GetName(), obj.GetFinalizers()))
			}
		}
	}
	return err
}

// keep declares that the object at path is wanted, until release.
func (s *scenario) keep(path string) {
	if s.kept[path] = s.uid(path); s.kept[path] == "" {
		s.t.Errorf("%s was deleted right after its creation", path)
	}
}

// release checks that a wanted object has survived.
func (s *scenario) release(path string) {
	if s.uid(path) != s.kept[path] {
		s.t.Errorf("%s was deleted although it was wanted", path)
	}
	delete(s.kept, path)
}

// try sends a user's request and reports whether it succeeded. It may lose a race with a controller.
func (s *scenario) try(method, path, body string) bool {
	contentType := "application/yaml"
	if method == http.MethodPatch {
		contentType = string(types.MergePatchType)
	}
	err := s.CoreV1().RESTClient().Verb(method).AbsPath(path).SetHeader("Content-Type", contentType).
		Body([]byte(body)).MaxRetries(0).Do(s.ctx).Error()
	s.logf("%s %s %.100s: %v", method, path, strings.Join(strings.Fields(body), " "), err)
	if err != nil && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err) && !apierrors.IsAlreadyExists(err) && !apierrors.IsTooManyRequests(err) {
		s.t.Fatalf("%s %s: %v", method, path, err)
	}
	return err == nil
}

// deleteSomehow deletes an object with a random propagation policy.
func (s *scenario) deleteSomehow(path string) metav1.DeletionPropagation {
	policy := pick(s, metav1.DeletePropagationBackground, metav1.DeletePropagationForeground, metav1.DeletePropagationOrphan)
	s.try(http.MethodDelete, path, "propagationPolicy: "+string(policy))
	return policy
}

func (s *scenario) logf(format string, args ...any) {
	fmt.Fprintf(s.t.Output(), "time=%s %s\n", time.Now().UTC().Format("2006-01-02T15:04:05.000Z"), fmt.Sprintf(format, args...))
}

func (s *scenario) oneIn(n int) bool { return s.rand.IntN(n) == 0 }

func (s *scenario) duration(limit time.Duration) time.Duration {
	return time.Duration(s.rand.Int64N(int64(limit)))
}

func pick[T any](s *scenario, choices ...T) T { return choices[s.rand.IntN(len(choices))] }

// faults runs one episode of trouble after the other. Between them, a few requests still fail.
type faults struct {
	*scenario
	resources []string // whose watches stall and break
	episodes  []func() (end func())
	end       func() // of the current episode; nil between two
	next      time.Time
}

// newFaults picks a subset of the episodes. Some bugs need a leader that lasts, others one that
// changes often.
func (s *scenario) newFaults(resources ...string) *faults {
	f := &faults{scenario: s, resources: resources}
	f.episodes = append(f.episodes, f.staleCache, f.laggingCache)
	for _, episode := range []func() func(){f.brokenWatches, f.partitionedLeader, f.restartedLeader} {
		if s.oneIn(2) {
			f.episodes = append(f.episodes, episode)
		}
	}
	if s.raft != nil {
		f.episodes = append(f.episodes, f.newTerm)
	}
	f.failOneIn(rarely)
	return f
}

const rarely, often = 30, 3

func (f *faults) step() {
	if time.Now().Before(f.next) {
		return
	}
	if f.end == nil {
		f.next = time.Now().Add(f.duration(30 * time.Second))
		if f.oneIn(2) {
			f.logf("requests fail often")
			f.failOneIn(often)
		}
		f.end = pick(f.scenario, f.episodes...)()
		return
	}
	f.logf("the episode ends")
	f.end()
	f.failOneIn(rarely)
	f.end, f.next = nil, time.Now().Add(f.duration(15*time.Second))
}

func (f *faults) stop() {
	if f.end != nil {
		f.end()
		f.end = nil
	}
	for _, m := range f.masters {
		m.inject(nil)
	}
}

func (f *faults) failOneIn(n int) {
	for _, m := range f.masters {
		random := rand.New(rand.NewPCG(f.rand.Uint64(), 0))
		m.inject(func(*http.Request) fault {
			if random.IntN(n) > 0 {
				return fault{}
			}
			codes := []int{http.StatusInternalServerError, http.StatusServiceUnavailable, http.StatusGatewayTimeout, reset}
			code, delay := codes[random.IntN(len(codes))], time.Duration(random.Int64N(int64(5*time.Second)))
			return []fault{{reject: code}, {loseResponse: code}, {delay: delay}, {delayReply: delay, loseResponse: code}}[random.IntN(4)]
		})
	}
}

func (f *faults) laggingCache() (end func()) {
	m, lag := f.leader(), f.duration(2*time.Second)
	f.logf("watches lag by %v per read", lag)
	m.slowWatches(lag)
	return func() { m.slowWatches(0) }
}

var watchedResources = []string{
	"pods", "pods", "pods", "nodes", "leases", "namespaces", "configmaps", "secrets", "services", "endpoints", "endpointslices",
	"serviceaccounts", "persistentvolumeclaims", "persistentvolumes", "deployments", "replicasets", "statefulsets", "daemonsets", "controllerrevisions",
	"jobs", "cronjobs", "poddisruptionbudgets",
}

func (f *faults) leader() *master {
	m, _ := f.leaders.Load("kube-controller-manager")
	return m.(*master)
}

// staleCache stalls the watches of a third of the resources. They end by catching up or by a relist.
func (f *faults) staleCache() (end func()) {
	m, relist := f.leader(), f.oneIn(2)
	stalled := map[string]func(){}
	for _, resource := range f.resources {
		if f.oneIn(3) && stalled[resource] == nil {
			stalled[resource] = m.stall(resource)
		}
	}
	f.logf("watches stall: %v, relist: %v", slices.Sorted(maps.Keys(stalled)), relist)
	return func() {
		for resource, resume := range stalled {
			if relist {
				m.breakWatches(resource, true)
			}
			resume()
		}
	}
}

func (f *faults) brokenWatches() (end func()) {
	f.logf("watches break")
	for _, resource := range f.resources {
		f.leader().breakWatches(resource, f.oneIn(4))
	}
	return func() {}
}

// partitionedLeader holds back the leader's requests. Those that are still wanted arrive afterwards.
func (f *faults) partitionedLeader() (end func()) {
	f.logf("the leader is cut off")
	heals := f.next
	f.leader().inject(func(*http.Request) fault { return fault{delay: time.Until(heals)} })
	return func() {}
}

func (f *faults) restartedLeader() (end func()) {
	f.logf("the leader stops")
	m := f.leader()
	m.stop()
	return m.start
}

// newTerm elects a Raft leader. The other master, which may be leading, learns of it only at the end.
func (f *faults) newTerm() (end func()) {
	leader := pick(f.scenario, "a", "b")
	f.logf("%s becomes the Raft leader", leader)
	return f.raft.elect(leader)
}
