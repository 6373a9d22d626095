package eviction

import (
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/kubelet/internal/nodestatus"
)

// transitionPeriod is how long a condition stays after the pressure has ended, so that the
// scheduler does not refill the node at once. The value matches upstream's.
const transitionPeriod = 5 * time.Minute

// Pressure holds the node's pressure conditions. The zero value has none. It is safe for concurrent
// use.
type Pressure struct {
	mu       sync.Mutex
	lastSeen map[corev1.NodeConditionType]time.Time // has only the conditions that are true
	// cause names the claim behind the disk pressure, if any. Then no pod is evicted while more than
	// floor bytes are free. Both last as long as the condition.
	cause string
	floor int64
}

func (p *Pressure) explainDisk(cause string, floor int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cause, p.floor = cause, floor
}

func (p *Pressure) diskCause() (cause string, floor int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.cause, p.floor
}

// update records the signals that are below their thresholds now, and reports whether a condition
// has changed.
func (p *Pressure) update(crossed []Observation, now time.Time) (changed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.lastSeen == nil {
		p.lastSeen = map[corev1.NodeConditionType]time.Time{}
	}
	for _, o := range crossed {
		condition := signals[o.Signal].condition
		changed = changed || p.lastSeen[condition].IsZero()
		p.lastSeen[condition] = now
	}
	for condition, seen := range p.lastSeen {
		if now.Sub(seen) >= transitionPeriod {
			delete(p.lastSeen, condition)
			changed = true
		}
	}
	if p.lastSeen[corev1.NodeDiskPressure].IsZero() {
		p.cause = ""
	}
	return changed
}

// Conditions returns the pressure conditions that are true, sorted.
func (p *Pressure) Conditions() []corev1.NodeConditionType {
	p.mu.Lock()
	defer p.mu.Unlock()
	var list []corev1.NodeConditionType
	for condition := range p.lastSeen {
		list = append(list, condition)
	}
	slices.Sort(list)
	return list
}

// SetConditions writes the three pressure conditions into a node status, with upstream's texts.
func (p *Pressure) SetConditions(s *corev1.NodeStatus) {
	current := p.Conditions()
	cause, _ := p.diskCause()
	for _, c := range []struct {
		kind                                         corev1.NodeConditionType
		reason, message, healthyReason, healthyState string
	}{
		{corev1.NodeMemoryPressure, "InsufficientMemory", "insufficient memory available", "SufficientMemory", "sufficient memory available"},
		{corev1.NodeDiskPressure, "DiskPressure", strings.TrimSpace("disk pressure " + cause), "NoDiskPressure", "no disk pressure"},
		{corev1.NodePIDPressure, "InsufficientPID", "insufficient PID available", "SufficientPID", "sufficient PID available"},
	} {
		if slices.Contains(current, c.kind) {
			nodestatus.SetCondition(s, c.kind, true, "KubeletHas"+c.reason, "kubelet has "+c.message)
		} else {
			nodestatus.SetCondition(s, c.kind, false, "KubeletHas"+c.healthyReason, "kubelet has "+c.healthyState)
		}
	}
}
