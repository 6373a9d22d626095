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
	remove   []*appsv1.ReplicaSet // beyond the history limit
	revision string               // what the deployment's annotation should say; empty: leave it
	status   appsv1.DeploymentStatus
	again    time.Duration // requeue after this long; 0: only on events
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

// rollout is the working state of one step: copies of the ReplicaSets, which the step modifies.
type rollout struct {
	deployment *appsv1.Deployment
	current    *appsv1.ReplicaSet   // of the deployment's template; nil when there is none yet
	created    bool                 // current is part of the plan and does not exist yet
	old        []*appsv1.ReplicaSet // the others, oldest first
	pods       map[types.UID]int
	removed    []*appsv1.ReplicaSet

	replicas    int32 // desired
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

// bounds resolves maxSurge (rounded up) and maxUnavailable (rounded down). One of them
// is at least 1, or nothing could ever move.
func bounds(d *appsv1.Deployment, replicas int32) (surge, unavailable int32) {
	rolling := d.Spec.Strategy.RollingUpdate
	if d.Spec.Strategy.Type == appsv1.RecreateDeploymentStrategyType || rolling == nil {
		return 0, 0
	}
	resolve := func(v *intstr.IntOrString, roundUp bool) int32 {
		n, err := intstr.GetScaledValueFromIntOrPercent(intstr.ValueOrDefault(v, intstr.FromInt32(0)), int(replicas), roundUp)
		if err != nil {
			return 0 // the API server rejects invalid values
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
	if want := r.grown(replicasOf(r.current)); want != replicasOf(r.current) && !r.created {
		r.scale(r.current, want)
		return // its pods come first; then the old ones may go
	}
	r.shrinkOld()
	if r.complete(r.count()) {
		r.forget()
	}
}

// grown returns the size to which the current set may grow from now, within maxSurge.
func (r *rollout) grown(now int32) int32 {
	if now > r.replicas {
		return r.replicas
	}
	total := now
	for _, set := range r.old {
		total += replicasOf(set)
	}
	return now + max(0, min(r.replicas+r.surge-total, r.replicas-now))
}

// shrinkOld scales down the old sets: first by their unavailable pods, then within maxUnavailable.
func (r *rollout) shrinkOld() {
	least := r.replicas - r.unavailable
	total, available := replicasOf(r.current), r.current.Status.AvailableReplicas
	for _, set := range r.old {
		total += replicasOf(set)
		available += set.Status.AvailableReplicas
	}
	// The current set's unavailable pods may never become available, and do not replace old ones.
	room := total - least - (replicasOf(r.current) - r.current.Status.AvailableReplicas)
	for _, set := range r.old {
		broken := max(0, min(room, replicasOf(set)-set.Status.AvailableReplicas))
		if broken > 0 {
			r.scale(set, replicasOf(set)-broken)
			room -= broken
		}
	}
	spare := min(room, available-least)
	for _, set := range r.old {
		n := max(0, min(spare, replicasOf(set)))
		if n > 0 {
			r.scale(set, replicasOf(set)-n)
			spare -= n
		}
	}
}

// recreate ends all old pods before the first new one starts.
func (r *rollout) recreate() {
	r.follow()
	running := 0
	for _, set := range r.old {
		if replicasOf(set) > 0 {
			r.scale(set, 0)
			running++
		}
		running += max(r.pods[set.UID], int(set.Status.Replicas)) // either may be behind
	}
	if running > 0 {
		return
	}
	r.ensure(func(int32) int32 { return r.replicas })
	if replicasOf(r.current) != r.replicas {
		r.scale(r.current, r.replicas)
	}
	if r.complete(r.count()) {
		r.forget()
	}
}

// sizeChanged reports whether the desired number of pods has changed since the last scaling.
func (r *rollout) sizeChanged() bool {
	for _, set := range r.all() {
		if desired, ok := number(set, desiredReplicas); ok && replicasOf(set) > 0 && desired != r.replicas {
			return true
		}
	}
	return false
}

// resize follows a change of spec.replicas. During a rollout it scales the sets proportionally.
func (r *rollout) resize() {
	sets := r.all()
	active := slices.DeleteFunc(slices.Clone(sets), func(s *appsv1.ReplicaSet) bool { return replicasOf(s) == 0 })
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
	case r.current != nil && replicasOf(r.current) == r.replicas && r.current.Status.AvailableReplicas == r.replicas:
		for _, set := range r.old {
			if replicasOf(set) > 0 {
				r.scale(set, 0)
			}
		}
		return
	case r.deployment.Spec.Strategy.Type == appsv1.RecreateDeploymentStrategyType:
		return
	}

	var total, allowed int32
	for _, set := range active {
		total += replicasOf(set)
	}
	if r.replicas > 0 {
		allowed = r.replicas + r.surge
	}
	missing := allowed - total
	// The largest set comes first and takes what rounding leaves. Among equals
	// a growing deployment prefers the newer, a shrinking one the older.
	slices.SortStableFunc(active, func(a, b *appsv1.ReplicaSet) int {
		age := byAge(a, b)
		if missing > 0 {
			age = -age
		}
		return cmp.Or(cmp.Compare(replicasOf(b), replicasOf(a)), age)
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
		r.scale(set, max(0, replicasOf(set)+shares[i]))
	}
}

// share returns how much set must grow to keep its proportion when the total changes to allowed.
func (r *rollout) share(set *appsv1.ReplicaSet, allowed int32) int32 {
	if r.replicas == 0 {
		return -replicasOf(set)
	}
	before, ok := number(set, maxReplicas)
	if !ok || before <= 0 {
		before = r.deployment.Status.Replicas
	}
	if before <= 0 {
		return 0
	}
	scaled := (int64(replicasOf(set))*int64(allowed) + int64(before)/2) / int64(before)
	return int32(scaled) - replicasOf(set)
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
		if replicasOf(set) == 0 && set.Status.Replicas == 0 && set.Status.ObservedGeneration >= set.Generation {
			r.removed = append(r.removed, set)
		}
	}
}

// scale sets the replicas of set to n, and annotates it with the Deployment's current size.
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

func replicasOf(set *appsv1.ReplicaSet) int32 { return ptr.Deref(set.Spec.Replicas, 1) }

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
