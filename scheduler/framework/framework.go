// Package framework defines the types that the scheduler shares with its plugins: a [Snapshot] of
// the cluster, [Pod] and [Node] with precomputed values that plugins need often, and [Plugin].
//
// Values in a Snapshot are immutable, so plugins read them without locks.
package framework

import (
	"cmp"
	"context"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/scheduler/internal/memo"
)

// MaxScore is the highest score that a plugin can give a node. The lowest is 0.
const MaxScore = 100

// Plugin filters or scores nodes. Its functions are called once per pod, and so can precompute what
// they need for all nodes (PreFilter and PreScore in Kubernetes).
type Plugin struct {
	Name string

	// PreFilter returns the names of the only nodes that can pass Filter, or nil if it cannot tell.
	// An error rejects the pod on all nodes, and is shown to the user.
	PreFilter func(pod *Pod, cluster *Snapshot) (nodes []string, err error)
	// Filter returns a function that gives the reasons why the pod cannot run on a node, or none if
	// it can. Filter returns nil if all nodes pass. Reasons are counted over all nodes and shown to
	// the user: "0/3 nodes are available: 3 Insufficient cpu."
	//
	// A reason that begins with [FilterError] rejects the pod on all nodes.
	//
	// The function is also called with trial nodes (see [Node.Trial]). It must then answer for a
	// cluster in which the trial replaces its base.
	Filter func(pod *Pod, cluster *Snapshot) func(node *Node) (reasons []string)
	// Wakes are the cluster events after which a pod that this plugin rejected may be schedulable
	// (EventsToRegister in Kubernetes).
	Wakes Event

	// Score returns a score from 0 to MaxScore for each of nodes, or nil if all are equal.
	Score func(pod *Pod, cluster *Snapshot, nodes []*Node) []int64
	// Weight multiplies the score.
	Weight int64

	// PostFilter is called for a pod that fits nowhere, with the nodes that this plugin rejected. It
	// may return a function that removes the obstacle, which runs outside the scheduling cycle.
	PostFilter func(pod *Pod, rejected []*Node) func(context.Context) error
	// Reserve sets aside what the pod needs on the chosen node, before the next pod is scheduled. It
	// returns nil if the pod needs nothing.
	Reserve func(pod *Pod, node *Node) (Reservation, error)
}

// Reservation is what a plugin holds in memory for a pod until the pod is bound.
type Reservation interface {
	// PreBind writes the reservation to the API and waits until the pod can use it. It runs outside
	// the scheduling cycle, and must limit its own duration. After an error the pod is retried.
	PreBind(ctx context.Context) error
	// Release is called once at the end, whether or not PreBind was called or succeeded.
	Release()
}

// Event is a set of changes in the cluster.
type Event uint

const (
	NodeAdded Event = 1 << iota
	NodeLabels
	NodeTaints    // includes cordoning
	NodeResources // allocatable resources or declared features
	PodAssigned
	PodLabels // of a bound pod
	PodGone   // a bound pod terminated, was deleted or was resized, or a nomination ended

	Everything Event = 1<<iota - 1 // all changes of nodes and pods

	Devices = Everything + 1 // a ResourceClaim, ResourceSlice or DeviceClass changed
	Volumes = Devices << 1   // a volume or a StorageClass changed, or what a CSI driver publishes
)

// Snapshot is the cluster at one moment.
type Snapshot struct {
	Nodes []*Node // by name
	// Repelling lists the nodes that have pods with required anti-affinity.
	Repelling []*Node
	// Wishing lists the nodes that have pods whose affinity terms affect scores.
	Wishing []*Node
	// NamespaceLabels returns the labels of a namespace, for affinity terms with a
	// namespaceSelector.
	NamespaceLabels func(namespace string) labels.Set
	// WorkloadSelector selects the pods that belong to the same Services and controller as pod. It
	// is optional, and returns an empty selector for a pod that belongs to none.
	WorkloadSelector func(pod *Pod) labels.Selector
	// DeviceBacked reports whether a DeviceClass provides an extended resource on the nodes that do
	// not advertise it. It is optional.
	DeviceBacked func(name corev1.ResourceName) bool
	// ImageCounts is an optional index for [Snapshot.NodesWithImage].
	ImageCounts map[string]int
	// Memo lets the built-in plugins reuse results for earlier snapshots. It is optional, and
	// unlike the other fields it may be used only by one goroutine and until the next snapshot.
	Memo *memo.Cache
}

// Node returns the node with this name, or nil.
func (s *Snapshot) Node(name string) *Node {
	i, found := slices.BinarySearchFunc(s.Nodes, name, func(n *Node, name string) int { return cmp.Compare(n.Name, name) })
	if !found {
		return nil
	}
	return s.Nodes[i]
}

// NodesWithImage returns how many nodes have an image.
func (s *Snapshot) NodesWithImage(name string) (count int) {
	if s.ImageCounts != nil {
		return s.ImageCounts[name]
	}
	for _, node := range s.Nodes {
		if _, ok := node.Images[name]; ok {
			count++
		}
	}
	return count
}

// Node is a node with the pods bound to it.
type Node struct {
	*corev1.Node
	Pods        []*Pod
	Allocatable Resources
	Requested   Resources // by all pods
	Weighed     Resources // like Requested, with default values for missing requests
	Images      map[string]int64
	// Base is the snapshot's node that this one is a trial of. It is nil for the snapshot's nodes.
	Base *Node

	repelling int // pods with required anti-affinity
	wishing   int // pods whose affinity terms affect scores
}

// NewNode returns node with pods on it. node is nil for a name that is known only from pods.
func NewNode(node *corev1.Node, pods []*Pod) *Node {
	n := &Node{}
	n.Describe(node)
	for _, p := range pods {
		n.Add(p)
	}
	return n
}

// Describe replaces the Node object and keeps the pods.
func (n *Node) Describe(node *corev1.Node) {
	n.Node, n.Allocatable, n.Images = node, Resources{}, nil
	if node == nil {
		return
	}
	n.Allocatable = ResourcesOf(node.Status.Allocatable)
	n.Images = make(map[string]int64, len(node.Status.Images))
	for _, image := range node.Status.Images {
		for _, name := range image.Names {
			n.Images[name] = image.SizeBytes
		}
	}
}

// Clone returns a copy that can be changed without changing n.
func (n *Node) Clone() *Node {
	c := *n
	c.Pods = slices.Clone(n.Pods)
	c.Requested.Others = maps.Clone(n.Requested.Others)
	c.Weighed.Others = maps.Clone(n.Weighed.Others)
	return &c
}

// Trial returns the node as it would be with other pods on it. Preemption uses trials to ask the
// filters whether a pod would fit without some victims, or next to nominated pods.
func (n *Node) Trial(pods []*Pod) *Node {
	trial := &Node{Node: n.Node, Allocatable: n.Allocatable, Images: n.Images, Base: cmp.Or(n.Base, n)}
	for _, p := range pods {
		trial.Add(p)
	}
	return trial
}

// Add puts a pod on the node.
func (n *Node) Add(p *Pod) {
	n.Pods = append(n.Pods, p)
	n.count(p, 1)
}

// Remove takes the pod with the given UID off the node.
func (n *Node) Remove(uid types.UID) {
	i := slices.IndexFunc(n.Pods, func(p *Pod) bool { return p.UID == uid })
	if i >= 0 {
		n.count(n.Pods[i], -1)
		n.Pods = slices.Delete(n.Pods, i, i+1)
	}
}

func (n *Node) count(p *Pod, sign int) {
	n.Requested.add(p.Requests, int64(sign))
	n.Weighed.add(p.Weight, int64(sign))
	if len(p.Affinity.RequiredAnti) > 0 {
		n.repelling += sign
	}
	if len(p.Affinity.Required)+len(p.Affinity.Preferred)+len(p.Affinity.PreferredAnti) > 0 {
		n.wishing += sign
	}
}

// Repels reports whether the node has a pod with required anti-affinity.
func (n *Node) Repels() bool { return n.repelling > 0 }

// Wishes reports whether the node has a pod whose affinity terms affect the scores of other pods:
// any term but required anti-affinity.
func (n *Node) Wishes() bool { return n.wishing > 0 }

// FilterError begins a reason that is a fault of the pod and not of the node. The pod stays pending
// even if other nodes pass, so that the fault is noticed.
const FilterError = "error: "
