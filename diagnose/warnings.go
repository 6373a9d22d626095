package diagnose

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	autoscalingv2 "k8s.io/api/autoscaling/v2"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	// recentEvent is how long a Warning event counts, unless the question names its object. Recorders
	// repeat an event at most every five minutes.
	recentEvent = 11 * time.Minute
	// Bounds on the events that one question examines. Any tenant can write events.
	maxWarnings, maxWarningsPerNamespace = 200, 30
	warningsTimeout                      = 10 * time.Second
)

// ruledReasons are those of events about a state that a rule reads directly.
var ruledReasons = []string{"FailedCreate", "FailedDaemonPod", "RecreatingFailedPod", "ProvisioningFailed", "FailedBinding", "FailedScheduling", "BackOff"}

// lastingReasons are recorded while a pod starts, and hold for all its life.
var lastingReasons = []string{"HostPortUnsupported", "AddressConflict", "MountOptionsIgnored", "VolumePermissionChangeFailed"}

// warningEvents passes on the Warning events of objects in which the rules have found no error. No event
// says when its problem is over, so none is certain.
func (q *inquiry) warningEvents() (causes []*cause) {
	ctx, cancel := context.WithTimeout(q.ctx, warningsTimeout)
	defer cancel()
	defer func(whole context.Context) { q.ctx = whole }(q.ctx)
	q.ctx = ctx
	namespace := q.subject.Namespace
	if q.surveying() {
		namespace = q.scope
	}
	all, err := q.fetchList(resourceOf[*corev1.Event](), namespace, "type="+corev1.EventTypeWarning)
	if err != nil {
		q.failed("events", namespace, err)
	}
	slices.SortStableFunc(all, func(a, b object) int { return lastSeen(b.(*corev1.Event)).Compare(lastSeen(a.(*corev1.Event))) })
	examined, inNamespace := 0, map[string]int{}
	for _, item := range all {
		e := item.(*corev1.Event)
		ref := e.InvolvedObject
		id := Object{ref.GroupVersionKind().Group, ref.Kind, ref.Namespace, ref.Name}
		if !q.isRelevant(e, id) {
			continue
		}
		if inNamespace[e.Namespace]++; inNamespace[e.Namespace] > maxWarningsPerNamespace {
			q.skip("older Warning events in namespace " + e.Namespace)
			continue
		}
		if examined++; examined > maxWarnings || ctx.Err() != nil {
			q.skip("older Warning events")
			break
		}
		switch o := q.whole(id); {
		case o == nil || q.isOver(e, o):
		case q.now.Sub(firstSeen(e)) < slow/2: // A retry may succeed, or a rule name the cause.
			q.underWay("There is a new warning: %s", sentence(q.describeEvent(o, e)))
		default:
			causes = append(causes, affecting(id, q.likely(Finding{
				Code: "WarningEvent", Severity: Warning, Object: q.workloadOf(o), Next: kubectl("describe", id),
				Cause:    fmt.Sprintf("The problem %s was reported for %s.", e.Reason, q.workloadOf(o)),
				Evidence: []string{q.describeEvent(o, e), "it was last seen at " + timestamp(lastSeen(e))},
			}))...)
		}
	}
	return causes
}

// isRelevant decides without a request. A list of all problems has only the events that recur.
func (q *inquiry) isRelevant(e *corev1.Event, id Object) bool {
	causes, visited := q.explained[id]
	_, routed := q.routing.verdicts[id]
	recent := q.now.Sub(lastSeen(e)).Abs() < recentEvent
	switch {
	case id.Namespace != "" && id.Namespace != e.Namespace: // Its writer need have no permission there.
		return false
	case hasError(causes) || slices.Contains(ruledReasons, e.Reason):
		return false
	case routed && !strings.HasPrefix(e.Reason, "Certificate"): // The route table is more current, but knows nothing of ACME.
		return false
	case id == q.subject:
		return true
	case q.surveying() || visited && e.Reason == "Unhealthy":
		return recent && lastSeen(e).Sub(firstSeen(e)) >= slow
	}
	return visited && recent
}

// isOver reports whether something has happened to an object since an event that probably ends it.
func (q *inquiry) isOver(e *corev1.Event, o object) bool {
	if uid := e.InvolvedObject.UID; uid != "" && uid != o.GetUID() && string(uid) != o.GetName() { // Kubelets give a node's name.
		return true
	}
	switch o := o.(type) {
	case *autoscalingv2.HorizontalPodAutoscaler, *batchv1.Job: // Their conditions tell all.
		return true
	case *corev1.Pod:
		if !isReady(o) { // It is starting or has ended, or a rule would have a cause.
			return true
		} else if slices.Contains(lastingReasons, e.Reason) {
			return false
		}
	}
	at := lastSeen(e)
	// The kubelet's events from a pod's start can be dated a moment after the pod became ready.
	settled := at
	if e.InvolvedObject.FieldPath != "" {
		settled = at.Add(-brief)
	}
	return o.GetDeletionTimestamp() != nil || at.Before(o.GetCreationTimestamp().Time) || at.Before(lastChange(o, `"f:spec"`, `"f:data"`).Time) ||
		slices.ContainsFunc(statusOf(o).Conditions, func(c anyCondition) bool { return !c.failing() && settled.Before(c.since().Time) }) ||
		q.lastEvent(o, func(n *corev1.Event) bool {
			return n.Type == corev1.EventTypeNormal && n.Source.Component == e.Source.Component && n.ReportingController == e.ReportingController && lastSeen(n).After(at)
		}) != nil
}

// dataFields are those of ConfigMaps and Secrets.
var dataFields = []string{`"f:data"`, `"f:stringData"`}

// lastChange returns the time of the last write by a manager of one of some fields, or the zero time.
func lastChange(o object, fields ...string) (last metav1.Time) {
	for _, entry := range o.GetManagedFields() {
		if entry.FieldsV1 != nil && last.Before(entry.Time) && containsAny(entry.FieldsV1.GetRawString(), fields...) {
			last = *entry.Time
		}
	}
	return last
}
