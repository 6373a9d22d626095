package scheduler

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/xebec-io/xebec/scheduler/framework"
	"github.com/xebec-io/xebec/scheduler/internal/memo"
)

// state is the scheduler's cache of the cluster: what the informers show, plus assumed pods, whose
// binding was sent but is not visible yet, and nominated pods. Without these, the next pod would
// get the same resources.
//
// Nodes, nominations and image counts are copy-on-write, so a snapshot costs one pointer per node.
type state struct {
	mu           sync.Mutex
	nodes        []*framework.Node          // known to the API; by name
	unknown      map[string]*framework.Node // known only from their pods
	pods         map[types.UID]*placedPod
	nominations  *nominations
	images       map[string]int // number of nodes by image name
	withAffinity int            // number of pods with inter-pod affinity or anti-affinity

	last       snapshot
	stale      bool                      // nodes have changed since last was taken
	owned      sets.Set[*framework.Node] // created since then; the others are shared with it
	reshaped   bool                      // since then, nodes have come or gone, or changed their labels or taints
	ownsImages bool                      // images is not shared with it
}

// snapshot is an immutable view of the cluster.
type snapshot struct {
	*framework.Snapshot
	nominations *nominations
}

// placedPod is a pod that counts on a node.
type placedPod struct {
	pod     *framework.Pod
	node    string
	assumed bool
	expires time.Time // of an assumed pod whose binding was accepted
}

// An assumed pod expires if its accepted binding has not appeared in the watch after this long.
const assumedFor = 2 * time.Minute

// newState returns an empty state. Its snapshots get their lookup functions from lookups.
func newState(lookups framework.Snapshot) *state {
	lookups.Memo = memo.New()
	return &state{
		unknown: map[string]*framework.Node{}, pods: map[types.UID]*placedPod{}, nominations: newNominations(), images: map[string]int{},
		owned: sets.New[*framework.Node](),
		last:  snapshot{Snapshot: &lookups},
	}
}

func byName(n *framework.Node, name string) int { return cmp.Compare(n.Name, name) }

// edit returns a node that is not shared with a snapshot, and creates it if it is unknown.
func (s *state) edit(name string) *framework.Node {
	s.stale = true
	i, found := slices.BinarySearchFunc(s.nodes, name, byName)
	if !found {
		if s.unknown[name] == nil {
			s.unknown[name] = framework.NewNode(nil, nil)
		}
		return s.unknown[name]
	}
	if !s.owned.Has(s.nodes[i]) {
		s.nodes[i] = s.nodes[i].Clone()
		s.owned.Insert(s.nodes[i])
	}
	return s.nodes[i]
}

func (s *state) setNode(node *corev1.Node) {
	s.mu.Lock()
	defer s.mu.Unlock()
	entry := s.edit(node.Name)
	s.describe(entry, node)
	if s.unknown[node.Name] == entry {
		delete(s.unknown, node.Name)
		s.owned.Insert(entry)
		i, _ := slices.BinarySearchFunc(s.nodes, node.Name, byName)
		s.nodes = slices.Insert(s.nodes, i, entry)
	}
}

// removeNode keeps the node's pods: each gets its own event, and the node may come back first.
func (s *state) removeNode(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i, found := slices.BinarySearchFunc(s.nodes, name, byName)
	if !found {
		return
	}
	entry := s.edit(name)
	s.nodes = slices.Delete(s.nodes, i, i+1)
	s.owned.Delete(entry)
	s.describe(entry, nil)
	if len(entry.Pods) > 0 {
		s.unknown[name] = entry
	}
}

// describe replaces the Node object of entry, and updates the image counts.
func (s *state) describe(entry *framework.Node, node *corev1.Node) {
	if node == nil || entry.Node == nil || nodeEvent(entry.Node, node)&(framework.NodeLabels|framework.NodeTaints) != 0 {
		s.reshaped = true
	}
	before := entry.Images
	entry.Describe(node)
	if maps.Equal(before, entry.Images) {
		return
	}
	if !s.ownsImages {
		s.images, s.ownsImages = maps.Clone(s.images), true
	}
	for name := range entry.Images {
		s.images[name]++
	}
	for name := range before {
		if s.images[name]--; s.images[name] == 0 {
			delete(s.images, name)
		}
	}
}

// setPod records that the API shows p as bound. It returns the previous record, or nil.
func (s *state) setPod(p *framework.Pod) *placedPod {
	s.mu.Lock()
	defer s.mu.Unlock()
	previous := s.pods[p.UID]
	s.put(&placedPod{pod: p, node: p.Spec.NodeName})
	return previous
}

// assume counts p on node until the API shows it there, or until forget or expire drops it. It ends
// the pod's nomination, and returns the node of that.
func (s *state) assume(p *framework.Pod, node string) (nominated string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pods[p.UID] == nil { // otherwise it was bound during the scheduling cycle
		s.put(&placedPod{pod: p, node: node, assumed: true})
	}
	return s.setNomination(p.UID, nomination{})
}

// accepted starts the expiry timer of an assumed pod.
func (s *state) accepted(uid types.UID, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p := s.pods[uid]; p != nil && p.assumed {
		p.expires = now.Add(assumedFor)
	}
}

func (s *state) put(p *placedPod) {
	s.take(p.pod.UID)
	s.edit(p.node).Add(p.pod)
	s.pods[p.pod.UID] = p
	if hasPodAffinity(p.pod) {
		s.withAffinity++
	}
}

func (s *state) take(uid types.UID) (found bool) {
	p := s.pods[uid]
	if p == nil {
		return false
	}
	delete(s.pods, uid)
	if hasPodAffinity(p.pod) {
		s.withAffinity--
	}
	entry := s.edit(p.node)
	entry.Remove(uid)
	if entry.Node == nil && len(entry.Pods) == 0 {
		delete(s.unknown, p.node)
	}
	return true
}

func hasPodAffinity(p *framework.Pod) bool {
	a := &p.Affinity
	return len(a.Required)+len(a.RequiredAnti)+len(a.Preferred)+len(a.PreferredAnti) > 0
}

// removePod reports whether the pod counted on a node.
func (s *state) removePod(uid types.UID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.take(uid)
}

// preemptorsOf returns the pods that have preempted a pod and wait for it to end.
func (s *state) preemptorsOf(victim types.UID) (preemptors []types.UID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p := s.pods[victim]; p != nil {
		for _, nominee := range s.nominations.on(p.node) {
			if slices.Contains(s.nominations.of(nominee.UID).victims, victim) {
				preemptors = append(preemptors, nominee.UID)
			}
		}
	}
	return preemptors
}

// forget drops an assumed pod whose binding failed. A pod that the API shows as bound stays.
func (s *state) forget(uid types.UID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p := s.pods[uid]; p != nil && p.assumed {
		s.take(uid)
	}
}

// has reports whether the pod counts on some node.
func (s *state) has(uid types.UID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.pods[uid] != nil
}

// expire drops assumed pods whose binding never appeared, and returns their number.
func (s *state) expire(now time.Time) (expired int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for uid, p := range s.pods {
		if !p.expires.IsZero() && now.After(p.expires) {
			s.take(uid)
			expired++
		}
	}
	return expired
}

// nominate replaces the nomination of a pod, and returns the node of the previous one.
func (s *state) nominate(uid types.UID, to nomination) (from string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.setNomination(uid, to)
}

func (s *state) nominatedNode(uid types.UID) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.nominations.of(uid).node
}

// forgetVictims keeps the nomination of a pod, but lets it preempt again.
func (s *state) forgetVictims(uid types.UID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.nominations.of(uid)
	n.victims = nil
	s.setNomination(uid, n)
}

func (s *state) setNomination(uid types.UID, to nomination) (from string) {
	from = s.nominations.of(uid).node
	if from == "" && to.node == "" {
		return ""
	}
	if s.nominations == s.last.nominations {
		s.nominations = s.nominations.clone()
	}
	s.nominations.set(uid, to)
	return from
}

// snapshot must be called only by the goroutine that schedules, because it advances the memo.
func (s *state) snapshot() snapshot {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last.nominations = s.nominations
	if !s.stale {
		return s.last
	}
	next := *s.last.Snapshot
	next.Nodes, next.ImageCounts = slices.Clone(s.nodes), s.images
	next.Repelling, next.Wishing = nil, nil
	for i := 0; i < len(s.nodes) && s.withAffinity > 0; i++ {
		node := s.nodes[i]
		if node.Repels() {
			next.Repelling = append(next.Repelling, node)
		}
		if node.Wishes() {
			next.Wishing = append(next.Wishing, node)
		}
	}
	if s.reshaped {
		next.Memo.Reset()
	} else {
		for node := range s.owned {
			i, _ := slices.BinarySearchFunc(s.nodes, node.Name, byName)
			next.Memo.PodsChanged(i, len(s.nodes))
		}
	}
	s.last.Snapshot, s.stale, s.reshaped, s.ownsImages = &next, false, false, false
	clear(s.owned)
	return s.last
}
