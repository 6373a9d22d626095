package hub

import (
	"cmp"
	"sync"

	coordinationv1 "k8s.io/api/coordination/v1"

	api "github.com/xebec-io/xebec/internal/apis/federationapi"
	"github.com/xebec-io/xebec/internal/kube/informer"
)

// silentAfter is how many heartbeats of its own the hub sees, without one of a member, before that
// counts as disconnected: about 10 s.
const silentAfter = 5

// silence measures how long members have not renewed their Leases. Its clock is the hub's own Lease,
// seen through the same watch. So no time passes while the hub's API is down or the watch is behind,
// and the members' clocks do not matter.
type silence struct {
	mu     sync.Mutex
	pulses int
	heard  map[string]int // the pulse at which a member last renewed
}

func newSilence() *silence { return &silence{heard: map[string]int{}} }

// connected reports whether a member is. known is false while the session is too young to tell.
func (s *silence) connected(member string) (connected, known bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	last, heard := s.heard[member]
	if !heard { // agents need a moment to come back after an outage of the hub
		return false, s.pulses >= 2*silentAfter
	}
	return s.pulses-last < silentAfter, true
}

func (h *hub) leaseChanged(old, new *coordinationv1.Lease) {
	lease := cmp.Or(new, old)
	member, ofMember := api.MemberOf(lease.Namespace)
	renewed := old != nil && new != nil && !old.Spec.RenewTime.Equal(new.Spec.RenewTime)
	h.silence.mu.Lock()
	switch {
	case renewed && ofMember:
		h.silence.heard[member] = h.silence.pulses
	case renewed && lease.Namespace == api.Namespace:
		h.silence.pulses++
	case new == nil:
		delete(h.silence.heard, member)
	}
	h.silence.mu.Unlock()
	if ofMember {
		h.memberLoop.Add(member)
		return
	}
	for _, p := range informer.List[api.ClusterProfile](h.profiles) {
		h.memberLoop.Add(p.Name)
	}
}
