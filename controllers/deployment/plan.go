// Package deployment rolls out Deployments. It manages ReplicaSets, not pods: each pod template has
// a ReplicaSet, and the newest is scaled up while the others are scaled down, within the limits of
// the strategy.
//
// plan decides one step at a time; the resulting change in the ReplicaSets' status triggers the
// next. Names, hashes, annotations and conditions match Kubernetes, so `kubectl rollout` works.
package deployment

import (
	"cmp"
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/utils/ptr"
)

type observed struct {
	deployment *appsv1.Deployment
	sets       []*appsv1.ReplicaSet // that it controls
	pods       map[types.UID]int    // by set: pods that have not ended, those being deleted included
	now        time.Time
}

type plan struct {
	create   *appsv1.ReplicaSet   // for the current template
	update   []*appsv1.ReplicaSet // changed copies
	remove   []*appsv1.ReplicaSet // revisions that nobody will go back to
	revision string               // what the deployment's annotation should say; empty: leave it
	status   appsv1.DeploymentStatus
	again    time.Duration // look again after this long; 0: not by time
}

func decide(o observed) plan {
	r := newRollout(o)
	d := r.deployment
	switch {
	case d.DeletionTimestamp != nil:
	case d.Spec.Paused:
		r.follow()
		r.resize()
		r.forget()
	case r.sizeChanged():
		r.follow()
		r.resize()
	case d.Spec.Strategy.Type == appsv1.RecreateDeploymentStrategyType:
		r.recreate()
	default:
		r.roll()
	}
	return r.plan(o)
}

// rollout is the state that one step is worked out on: copies of the replica sets, changed as the step goes along.
type rollout struct {
	deployment *appsv1.Deployment
	current    *appsv1.ReplicaSet   // of the deployment's template; nil when there is none yet
	created    bool                 // current is part of the plan and does not exist yet
	old        []*appsv1.ReplicaSet // the others, oldest first
	pods       map[types.UID]int
	removed    []*appsv1.ReplicaSet

	replicas    int32 // what the deployment wishes
	surge       int32 // how many pods there may be more than that
	unavailable int32 // how many fewer may be available
}

func newRollout(o observed) *rollout {
	r := &rollout{deployment: o.deployment, pods: o.pods, replicas: ptr.Deref(o.deployment.Spec.Replicas, 1)}
	r.surge, r.unavailable = bounds(o.deployment, r.replicas)
	for _, set := range slices.SortedFunc(slices.Values(o.sets), byAge) {
		set = set.DeepCopy()
		if r.current == nil && sameTemplate(set, o.deployment) {
			r.current = set
		} else {
			r.old = append(r.old, set)
		}
	}
	return r
}

func byAge(a, b *appsv1.ReplicaSet) int {
	return cmp.Or(a.CreationTimestamp.Compare(b.CreationTimestamp.Time), cmp.Compare(a.Name, b.Name))
}

// bounds resolves maxSurge (rounded up) and maxUnavailable (rounded down). One of them is at least 1, or nothing could ever move.
func bounds(d *appsv1.Deployment, replicas int32) (surge, unavailable int32) {
	rolling := d.Spec.Strategy.RollingUpdate
	if d.Spec.Strategy.Type == appsv1.RecreateDeploymentStrategyType || rolling == nil {
		return 0, 0
	}
	resolve := func(v *intstr.IntOrString, roundUp bool) int32 {
		n, err := intstr.GetScaledValueFromIntOrPercent(intstr.ValueOrDefault(v, intstr.FromInt32(0)), int(replicas), roundUp)
		if err != nil {
			return 0 // the API server lets none such in
		}
		return int32(n)
	}
	surge, unavailable = resolve(rolling.MaxSurge, true), resolve(rolling.MaxUnavailable, false)
	if surge == 0 && unavailable == 0 {
		unavailable = 1
	}
	return surge, min(unavailable, replicas)
}

// roll makes one step of a rolling update.
func (r *rollout) roll() {
	r.ensure(r.grown)
	if want := r.grown(wished(r.current)); want != wished(r.current) && !r.created {
		r.scale(r.current, want)
		return // its pods come first; then the old ones may go
	}
	r.shrinkOld()
	if r.complete(r.count()) {
		r.forget()
	}
}

// grown is how many pods the current set may have, when it has now, without breaking the surge.
func (r *rollout) grown(now int32) int32 {
	if now > r.replicas {
		return r.replicas
	}
	total := now
	for _, set := range r.old {
		total += wished(set)
	}
	return now + max(0, min(r.replicas+r.surge-total, r.replicas-now))
}

// shrinkOld takes away old pods: first those that are not available anyway, then as many available ones as can be spared.
func (r *rollout) shrinkOld() {
	least := r.replicas - r.unavailable
	total, available := wished(r.current), r.current.Status.AvailableReplicas
	for _, set := range r.old {
		total += wished(set)
		available += set.Status.AvailableReplicas
	}
	// The current set's pods that are not available yet may never be: they must not stand in for old ones.
	room := total - least - (wished(r.current) - r.current.Status.AvailableReplicas)
	for _, set := range r.old {
		broken := max(0, min(room, wished(set)-set.Status.AvailableReplicas))
		if broken > 0 {
			r.scale(set, wished(set)-broken)
			room -= broken
		}
	}
	spare := min(room, available-least)
	for _, set := range r.old {
		n := max(0, min(spare, wished(set)))
		if n > 0 {
			r.scale(set, wished(set)-n)
			spare -= n
		}
	}
}

// recreate ends all old pods before the first new one starts.
func (r *rollout) recreate() {
	r.follow()
	running := 0
	for _, set := range r.old {
		if wished(set) > 0 {
			r.scale(set, 0)
			running++
		}
		running += max(r.pods[set.UID], int(set.Status.Replicas)) // either may be behind
	}
	if running > 0 {
		return
	}
	r.ensure(func(int32) int32 { return r.replicas })
	if wished(r.current) != r.replicas {
		r.scale(r.current, r.replicas)
	}
	if r.complete(r.count()) {
		r.forget()
	}
}

// sizeChanged reports whether the wished number of pods is another than when the sets were last scaled.
func (r *rollout) sizeChanged() bool {
	for _, set := range r.all() {
		if desired, ok := number(set, desiredReplicas); ok && wished(set) > 0 && desired != r.replicas {
			return true
		}
	}
	return false
}

// resize follows a change of the wished number of pods. In the middle of a rollout every set gets its share, so that the mixture stays the same.
func (r *rollout) resize() {
	sets := r.all()
	active := slices.DeleteFunc(slices.Clone(sets), func(s *appsv1.ReplicaSet) bool { return wished(s) == 0 })
	switch {
	case len(sets) == 0:
		return
	case len(active) <= 1:
		only := r.current
		if len(active) == 1 {
			only = active[0]
		} else if only == nil {
			only = r.old[len(r.old)-1]
		}
		r.scale(only, r.replicas)
		return
	case r.current != nil && wished(r.current) == r.replicas && r.current.Status.AvailableReplicas == r.replicas:
		for _, set := range r.old {
			if wished(set) > 0 {
				r.scale(set, 0)
			}
		}
		return
	case r.deployment.Spec.Strategy.Type == appsv1.RecreateDeploymentStrategyType:
		return
	}

	var total, allowed int32
	for _, set := range active {
		total += wished(set)
	}
	if r.replicas > 0 {
		allowed = r.replicas + r.surge
	}
	missing := allowed - total
	// The largest set comes first and takes what rounding leaves. Among equals a growing deployment prefers the newer, a shrinking one the older.
	slices.SortStableFunc(active, func(a, b *appsv1.ReplicaSet) int {
		age := byAge(a, b)
		if missing > 0 {
			age = -age
		}
		return cmp.Or(cmp.Compare(wished(b), wished(a)), age)
	})
	shares := make([]int32, len(active))
	left := missing
	for i, set := range active {
		share := r.share(set, allowed)
		if missing > 0 {
			share = max(0, min(share, left))
		} else {
			share = min(0, max(share, left))
		}
		shares[i] = share
		left -= share
	}
	shares[0] += left
	for i, set := range active {
		r.scale(set, max(0, wished(set)+shares[i]))
	}
}

// share is how much set must grow so that its part of all pods stays what it was before the deployment's size changed to allowed.
func (r *rollout) share(set *appsv1.ReplicaSet, allowed int32) int32 {
	if r.replicas == 0 {
		return -wished(set)
	}
	before, ok := number(set, maxReplicas)
	if !ok || before <= 0 {
		before = r.deployment.Status.Replicas
	}
	if before <= 0 {
		return 0
	}
	scaled := (int64(wished(set))*int64(allowed) + int64(before)/2) / int64(before)
	return int32(scaled) - wished(set)
}

// forget drops the oldest sets without pods beyond the history limit.
func (r *rollout) forget() {
	if r.deployment.Spec.RevisionHistoryLimit == nil {
		return
	}
	past := slices.DeleteFunc(slices.Clone(r.old), func(s *appsv1.ReplicaSet) bool { return s.DeletionTimestamp != nil })
	excess := len(past) - int(*r.deployment.Spec.RevisionHistoryLimit)
	if excess <= 0 {
		return
	}
	slices.SortStableFunc(past, func(a, b *appsv1.ReplicaSet) int { return cmp.Compare(revisionOf(a), revisionOf(b)) })
	for _, set := range past[:excess] {
		if wished(set) == 0 && set.Status.Replicas == 0 && set.Status.ObservedGeneration >= set.Generation {
			r.removed = append(r.removed, set)
		}
	}
}

// scale wishes n pods for set, and notes on it for what size of the deployment that was.
func (r *rollout) scale(set *appsv1.ReplicaSet, n int32) {
	set.Spec.Replicas = &n
	r.noteSize(set)
}

func (r *rollout) all() []*appsv1.ReplicaSet {
	if r.current == nil {
		return r.old
	}
	return append(r.old[:len(r.old):len(r.old)], r.current)
}

func wished(set *appsv1.ReplicaSet) int32 { return ptr.Deref(set.Spec.Replicas, 1) }

// plan compares the copies with what was observed.
func (r *rollout) plan(o observed) plan {
	var p plan
	before := map[types.UID]*appsv1.ReplicaSet{}
	for _, set := range o.sets {
		before[set.UID] = set
	}
	for _, set := range r.all() {
		switch {
		case r.created && set == r.current:
			p.create = set
		case slices.Contains(r.removed, set):
			p.remove = append(p.remove, set)
		case !equality.Semantic.DeepEqual(before[set.UID], set):
			p.update = append(p.update, set)
		}
	}
	if r.current != nil && r.deployment.DeletionTimestamp == nil {
		if revision := r.current.Annotations[revisionAnnotation]; revision != r.deployment.Annotations[revisionAnnotation] {
			p.revision = revision
		}
	}
	p.status, p.again = r.status(o.now)
	return p
}
