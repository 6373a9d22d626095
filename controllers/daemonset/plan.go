// Package daemonset runs one pod of each DaemonSet on every eligible node.
//
// plan decides from the nodes and pods which pods to create and delete, including during a rolling
// update; the controller carries it out.
package daemonset

import (
	"cmp"
	"maps"
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
	"k8s.io/klog/v2"

	"github.com/xebec-io/xebec/controllers/pod"
	"github.com/xebec-io/xebec/controllers/podowner"
)

type observed struct {
	set     *appsv1.DaemonSet
	nodes   []*corev1.Node
	pods    []*corev1.Pod // that the set controls, in whatever phase
	hash    string        // of the template's revision; pods have it in a label
	settled bool          // the cache shows all of our pod writes
	now     time.Time
}

type plan struct {
	create []string      // nodes that get a pod
	remove []*corev1.Pod // surplus, outdated or on an ineligible node
	ended  []*corev1.Pod // terminated, and to be replaced after a back-off
	status appsv1.DaemonSetStatus
	again  time.Duration // requeue after this long; 0: only on events
}

// place is a node that should have a pod. old and new are its first active pods of an earlier and
// of the current revision.
type place struct {
	node               string
	old, new           *corev1.Pod
	oldServes, newDoes bool // whether old and new are available
}

func decide(o observed) plan {
	p := plan{status: *o.set.Status.DeepCopy()}
	s := &p.status
	s.ObservedGeneration = o.set.Generation
	s.DesiredNumberScheduled, s.CurrentNumberScheduled, s.NumberMisscheduled, s.UpdatedNumberScheduled = 0, 0, 0, 0
	s.NumberReady, s.NumberAvailable = 0, 0

	on := map[string][]*corev1.Pod{}
	for _, pod := range o.pods {
		on[nodeOf(pod)] = append(on[nodeOf(pod)], pod)
	}
	minReady := time.Duration(o.set.Spec.MinReadySeconds) * time.Second
	available := func(one *corev1.Pod) bool {
		if one == nil {
			return false
		}
		wait, ready := pod.AvailableIn(one, minReady, o.now)
		if ready && wait > 0 && (p.again == 0 || wait < p.again) {
			p.again = wait
		}
		return ready && wait == 0
	}
	surge := limit(o.set, func(u *appsv1.RollingUpdateDaemonSet) *intstr.IntOrString { return u.MaxSurge })
	fits := filter(&o.set.Spec.Template.Spec)
	var places []place
	for _, node := range slices.SortedFunc(slices.Values(o.nodes), func(a, b *corev1.Node) int { return cmp.Compare(a.Name, b.Name) }) {
		pods := on[node.Name]
		delete(on, node.Name)
		slices.SortFunc(pods, func(a, b *corev1.Pod) int {
			return cmp.Or(a.CreationTimestamp.Compare(b.CreationTimestamp.Time), cmp.Compare(a.Name, b.Name))
		})
		run, stay := fits(node)
		if !run {
			if len(pods) > 0 {
				s.NumberMisscheduled++
			}
			if !stay {
				p.remove = append(p.remove, living(pods)...)
			}
			continue
		}
		s.DesiredNumberScheduled++
		if len(pods) == 0 {
			p.create = append(p.create, node.Name)
			places = append(places, place{node: node.Name})
			continue
		}
		s.CurrentNumberScheduled++
		first := pods[0]
		if pod.Ready(first) {
			s.NumberReady++
		}
		if available(first) {
			s.NumberAvailable++
		}
		if updated(first, o.hash) {
			s.UpdatedNumberScheduled++
		}
		here := place{node: node.Name}
		for _, one := range pods {
			switch {
			case one.DeletionTimestamp != nil:
			case pod.Terminal(one):
				p.ended = append(p.ended, one)
			case updated(one, o.hash) && here.new == nil && (here.old == nil || surge(1) > 0):
				here.new = one
			case !updated(one, o.hash) && here.old == nil && (here.new == nil || surge(1) > 0):
				here.old = one
			default:
				p.remove = append(p.remove, one) // a duplicate
			}
		}
		here.oldServes, here.newDoes = available(here.old), available(here.new)
		places = append(places, here)
	}
	s.NumberUnavailable = s.DesiredNumberScheduled - s.NumberAvailable
	for _, node := range slices.Sorted(maps.Keys(on)) { // nodes that do not exist
		for _, one := range living(on[node]) {
			if one.Spec.NodeName == "" { // it will never be scheduled; podgc removes the bound ones
				p.remove = append(p.remove, one)
			}
		}
	}
	if o.set.Spec.UpdateStrategy.Type == appsv1.RollingUpdateDaemonSetStrategyType {
		if most := surge(len(places)); most > 0 {
			p.replaceAfter(places, most)
		} else {
			lost := limit(o.set, func(u *appsv1.RollingUpdateDaemonSet) *intstr.IntOrString { return u.MaxUnavailable })
			p.replaceBefore(places, lost(len(places)))
		}
	}
	if !o.settled || o.set.DeletionTimestamp != nil {
		p.create, p.remove, p.ended = nil, nil, nil
	}
	p.create = p.create[:min(len(p.create), podowner.Burst)]
	p.remove = p.remove[:min(len(p.remove), podowner.Burst)]
	return p
}

// replaceBefore is the maxUnavailable strategy: it deletes old pods before their replacements are
// created, within the limit of nodes without an available pod.
func (p *plan) replaceBefore(places []place, unavailable int) {
	for _, at := range places {
		if !at.oldServes && !at.newDoes {
			unavailable--
		}
	}
	for _, at := range places {
		switch {
		case at.old == nil:
		case !at.oldServes: // it is unavailable anyway
			p.remove = append(p.remove, at.old)
		case unavailable > 0:
			unavailable--
			p.remove = append(p.remove, at.old)
		}
	}
}

// replaceAfter is the maxSurge strategy: it creates new pods beside the old ones, at most surge at
// a time, and deletes an old pod when its replacement is available.
func (p *plan) replaceAfter(places []place, surge int) {
	for _, at := range places {
		if at.old != nil && at.new != nil && !at.newDoes {
			surge--
		}
	}
	for _, at := range places {
		switch {
		case at.old == nil:
		case at.new != nil:
			if at.newDoes {
				p.remove = append(p.remove, at.old)
			}
		case !at.oldServes: // the old pod is unavailable anyway
			p.create = append(p.create, at.node)
		case surge > 0:
			surge--
			p.create = append(p.create, at.node)
		}
	}
}

// limit resolves a number or percentage of nodes from the strategy, rounding up.
func limit(set *appsv1.DaemonSet, of func(*appsv1.RollingUpdateDaemonSet) *intstr.IntOrString) func(nodes int) int {
	update := set.Spec.UpdateStrategy.RollingUpdate
	return func(nodes int) int {
		if set.Spec.UpdateStrategy.Type != appsv1.RollingUpdateDaemonSetStrategyType || update == nil || of(update) == nil {
			return 0
		}
		n, err := intstr.GetScaledValueFromIntOrPercent(of(update), nodes, true)
		if err != nil {
			return 0 // the API server rejects invalid values
		}
		return n
	}
}

func living(pods []*corev1.Pod) []*corev1.Pod {
	return slices.DeleteFunc(slices.Clone(pods), func(p *corev1.Pod) bool { return p.DeletionTimestamp != nil })
}

func updated(p *corev1.Pod, hash string) bool {
	return p.Labels[appsv1.ControllerRevisionHashLabelKey] == hash
}

// filter reports for a node whether a pod should be scheduled there, and whether one may stay.
func filter(spec *corev1.PodSpec) func(*corev1.Node) (run, stay bool) {
	affinity := nodeaffinity.NewRequiredNodeAffinity(spec.NodeSelector, spec.Affinity)
	tolerations := tolerations(spec)
	return func(node *corev1.Node) (run, stay bool) {
		if spec.NodeName != "" && spec.NodeName != node.Name {
			return false, false
		}
		if matches, err := affinity.Match(node); err != nil || !matches {
			return false, false
		}
		run, stay = true, true
		for i := range node.Spec.Taints {
			taint := &node.Spec.Taints[i]
			if taint.Effect == corev1.TaintEffectPreferNoSchedule || slices.ContainsFunc(tolerations, func(t corev1.Toleration) bool {
				return t.ToleratesTaint(klog.Logger{}, taint, true)
			}) {
				continue
			}
			run = false
			stay = stay && taint.Effect != corev1.TaintEffectNoExecute
		}
		return run, stay
	}
}

// concerns reports whether a node's change can alter the plan for a template. old is nil for a new
// node, and new for a deleted one.
func concerns(spec *corev1.PodSpec, old, new *corev1.Node) bool {
	if old == nil || new == nil {
		return true
	}
	fits := filter(spec)
	ran, stayed := fits(old)
	run, stay := fits(new)
	return ran != run || stayed != stay
}

// tolerations returns those of the template plus the defaults of every daemon pod, which stays on
// an unhealthy node because it may be needed to repair it.
func tolerations(spec *corev1.PodSpec) []corev1.Toleration {
	type trouble struct {
		taint  string
		effect corev1.TaintEffect
	}
	all := []trouble{
		{corev1.TaintNodeNotReady, corev1.TaintEffectNoExecute},
		{corev1.TaintNodeUnreachable, corev1.TaintEffectNoExecute},
		{corev1.TaintNodeDiskPressure, corev1.TaintEffectNoSchedule},
		{corev1.TaintNodeMemoryPressure, corev1.TaintEffectNoSchedule},
		{corev1.TaintNodePIDPressure, corev1.TaintEffectNoSchedule},
		{corev1.TaintNodeUnschedulable, corev1.TaintEffectNoSchedule},
	}
	if spec.HostNetwork {
		all = append(all, trouble{corev1.TaintNodeNetworkUnavailable, corev1.TaintEffectNoSchedule})
	}
	list := slices.Clone(spec.Tolerations)
	for _, t := range all {
		added := corev1.Toleration{Key: t.taint, Operator: corev1.TolerationOpExists, Effect: t.effect}
		if !slices.Contains(list, added) {
			list = append(list, added)
		}
	}
	return list
}

// pinned returns the template with a node affinity for one node. The scheduler still checks that
// the pod fits there.
func pinned(template *corev1.PodTemplateSpec, node, hash string) *corev1.PodTemplateSpec {
	template = template.DeepCopy()
	if template.Labels == nil {
		template.Labels = map[string]string{}
	}
	template.Labels[appsv1.ControllerRevisionHashLabelKey] = hash
	template.Spec.Tolerations = tolerations(&template.Spec)
	if template.Spec.Affinity == nil {
		template.Spec.Affinity = &corev1.Affinity{}
	}
	if template.Spec.Affinity.NodeAffinity == nil {
		template.Spec.Affinity.NodeAffinity = &corev1.NodeAffinity{}
	}
	template.Spec.Affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution = &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{{
		MatchFields: []corev1.NodeSelectorRequirement{{Key: metav1.ObjectNameField, Operator: corev1.NodeSelectorOpIn, Values: []string{node}}},
	}}}
	return template
}

// nodeOf returns the node that a pod is bound to or was created for.
func nodeOf(p *corev1.Pod) string {
	if p.Spec.NodeName != "" || p.Spec.Affinity == nil || p.Spec.Affinity.NodeAffinity == nil {
		return p.Spec.NodeName
	}
	if required := p.Spec.Affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution; required != nil {
		for _, term := range required.NodeSelectorTerms {
			for _, field := range term.MatchFields {
				if field.Key == metav1.ObjectNameField && len(field.Values) == 1 {
					return field.Values[0]
				}
			}
		}
	}
	return ""
}
