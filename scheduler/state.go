package scheduler

import (
	"cmp"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/scheduler/framework"
)

// state is the scheduler's cache of the cluster: what the informers show, plus assumed pods, whose
// binding was sent but is not visible yet. Without these, the next pod would get the same
// resources.
//
// Nodes are copy-on-write, so a snapshot costs one pointer per node.
type state struct {
	mu        sync.Mutex
	nodes     []*framework.Node          // known to the API; by name
	lost      map[string]*framework.Node // known only from their pods
	places    map[types.UID]place
	private   map[*framework.Node]bool // created since the last snapshot; the others are shared with it
	last      *framework.Snapshot      // nil if something has changed since
	namespace func(string) labels.Set
}

type place struct {
	node    string
	assumed bool
	expires time.Time // of an assumed pod whose binding was accepted
}

// An assumed pod expires if its accepted binding has not appeared in the watch after this long.
const assumedFor = 2 * time.Minute

func newState(namespace func(string) labels.Set) *state {
	return &state{lost: map[string]*framework.Node{}, places: map[types.UID]place{}, private: map[*framework.Node]bool{}, namespace: namespace}
}

func byName(n *framework.Node, name string) int { return cmp.Compare(n.Name, name) }

// edit returns a node that is not shared with a snapshot, and creates it if it is unknown.
func (s *state) edit(name string) *framework.Node {
	s.last = nil
	i, found := slices.BinarySearchFunc(s.nodes, name, byName)
	if !found {
		if s.lost[name] == nil {
			s.lost[name] = framework.NewNode(nil, nil)
		}
		return s.lost[name]
	}
	if !s.private[s.nodes[i]] {
		s.nodes[i] = s.nodes[i].Clone()
		s.private[s.nodes[i]] = true
	}
	return s.nodes[i]
}

func (s *state) setNode(node *corev1.Node) {
	s.mu.Lock()
	defer s.mu.Unlock()
	entry := s.edit(node.Name)
	entry.Describe(node)
	if s.lost[node.Name] == entry {
		delete(s.lost, node.Name)
		s.private[entry] = true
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
	entry.Describe(nil)
	if len(entry.Pods) > 0 {
		s.lost[name] = entry
	}
}

// setPod records that the API shows p as bound.
func (s *state) setPod(p *framework.Pod) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.put(p, place{node: p.Spec.NodeName})
}

// assume counts p on node until the API shows it there, or until forget or expire drops it.
func (s *state) assume(p *framework.Pod, node string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.put(p, place{node: node, assumed: true})
}

// accepted starts the expiry timer of an assumed pod.
func (s *state) accepted(uid types.UID, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if at, ok := s.places[uid]; ok && at.assumed {
		at.expires = now.Add(assumedFor)
		s.places[uid] = at
	}
}

func (s *state) put(p *framework.Pod, at place) {
	s.take(p.UID)
	s.edit(at.node).Add(p)
	s.places[p.UID] = at
}

func (s *state) take(uid types.UID) {
	at, ok := s.places[uid]
	if !ok {
		return
	}
	delete(s.places, uid)
	entry := s.edit(at.node)
	entry.Remove(uid)
	if entry.Node == nil && len(entry.Pods) == 0 {
		delete(s.lost, at.node)
	}
}

func (s *state) removePod(uid types.UID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.take(uid)
}

// forget drops an assumed pod whose binding failed. A pod that the API shows as bound stays.
func (s *state) forget(uid types.UID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.places[uid].assumed {
		s.take(uid)
	}
}

// has reports whether the pod counts on some node.
func (s *state) has(uid types.UID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, ok := s.places[uid]
	return ok
}

// expire drops assumed pods whose binding never appeared, and returns their number.
func (s *state) expire(now time.Time) (expired int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for uid, at := range s.places {
		if at.assumed && !at.expires.IsZero() && now.After(at.expires) {
			s.take(uid)
			expired++
		}
	}
	return expired
}

// snapshot returns an immutable view of the cluster.
func (s *state) snapshot() *framework.Snapshot {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last != nil {
		return s.last
	}
	s.last = &framework.Snapshot{Nodes: slices.Clone(s.nodes), NamespaceLabels: s.namespace}
	clear(s.private)
	for _, node := range s.nodes {
		if node.Repels() {
			s.last.Repelling = append(s.last.Repelling, node)
		}
		if node.Wishes() {
			s.last.Wishing = append(s.last.Wishing, node)
		}
	}
	return s.last
}
