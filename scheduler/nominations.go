package scheduler

import (
	"maps"
	"slices"

	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/scheduler/framework"
)

// nomination says that a pending pod is expected on a node, usually because it preempted pods there.
// It takes effect at once, while status.nominatedNodeName follows asynchronously.
type nomination struct {
	pod  *framework.Pod
	node string // empty for no nomination
	// victims are the pods that were deleted for it. The cache may not show that yet.
	victims []types.UID
}

// nominations holds the nominations by pod and by node. It is copy-on-write, like a node.
type nominations struct {
	byPod  map[types.UID]nomination
	byNode map[string][]*framework.Pod
}

func newNominations() *nominations {
	return &nominations{byPod: map[types.UID]nomination{}, byNode: map[string][]*framework.Pod{}}
}

func (n *nominations) of(uid types.UID) nomination { return n.byPod[uid] }

func (n *nominations) on(node string) []*framework.Pod { return n.byNode[node] }

func (n *nominations) clone() *nominations {
	return &nominations{byPod: maps.Clone(n.byPod), byNode: maps.Clone(n.byNode)}
}

// set replaces the nomination of a pod. It never changes a list in place, since clones share them.
func (n *nominations) set(uid types.UID, to nomination) {
	if old, ok := n.byPod[uid]; ok {
		delete(n.byPod, uid)
		n.byNode[old.node] = slices.DeleteFunc(slices.Clone(n.byNode[old.node]), func(p *framework.Pod) bool { return p.UID == uid })
		if len(n.byNode[old.node]) == 0 {
			delete(n.byNode, old.node)
		}
	}
	if to.node != "" {
		n.byPod[uid] = to
		n.byNode[to.node] = append(slices.Clip(n.byNode[to.node]), to.pod)
	}
}
