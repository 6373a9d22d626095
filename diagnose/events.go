package diagnose

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// eventLog holds the events that were read, by the UID of their object. Events outnumber all other
// objects, so they are listed only when many objects need theirs.
type eventLog struct {
	byObject map[types.UID][]*corev1.Event
	listed   map[string]bool // namespaces
	queries  int
	partial  bool // some could not be read
}

func (q *inquiry) eventsOf(o object) []*corev1.Event {
	log, namespace := &q.events, o.GetNamespace()
	if events, ok := log.byObject[o.GetUID()]; ok || log.listed[namespace] {
		return events
	}
	events := resourceOf[*corev1.Event]()
	var l *listing
	if log.queries++; log.queries > getsBeforeList {
		l = q.list(events, namespace)
		set(&log.listed, namespace, true)
	} else {
		l = &listing{}
		if l.items, l.err = q.fetchList(events, namespace, "involvedObject.uid="+string(o.GetUID())); l.err != nil {
			q.failed("events", namespace, l.err)
		}
	}
	log.partial = log.partial || l.err != nil
	byObject := map[types.UID][]*corev1.Event{o.GetUID(): nil}
	for _, item := range l.items {
		e := item.(*corev1.Event)
		byObject[e.InvolvedObject.UID] = append(byObject[e.InvolvedObject.UID], e)
	}
	for uid, list := range byObject {
		set(&log.byObject, uid, list)
	}
	return log.byObject[o.GetUID()]
}

// lastEvent returns the object's latest event that matches, or nil.
func (q *inquiry) lastEvent(o object, matches func(*corev1.Event) bool) (last *corev1.Event) {
	for _, e := range q.eventsOf(o) {
		if matches(e) && (last == nil || !lastSeen(e).Before(lastSeen(last))) {
			last = e
		}
	}
	return last
}

// failingSince returns when the failure in an event began. Messages that name a new pod or sandbox
// each time are not merged, so a lasting failure can be a series of events.
func (q *inquiry) failingSince(o object, last *corev1.Event) metav1.Time {
	since := last.FirstTimestamp
	for _, e := range q.eventsOf(o) {
		if e.Reason == last.Reason && e.FirstTimestamp.Before(&since) && q.now.Sub(lastSeen(e)) < patience {
			since = e.FirstTimestamp
		}
	}
	return since
}

func withReason(reasons ...string) func(*corev1.Event) bool {
	return func(e *corev1.Event) bool { return slices.Contains(reasons, e.Reason) }
}

func firstSeen(e *corev1.Event) time.Time {
	return cmp.Or(e.FirstTimestamp.Time, e.EventTime.Time, lastSeen(e))
}

func lastSeen(e *corev1.Event) time.Time {
	switch {
	case e.Series != nil:
		return e.Series.LastObservedTime.Time
	case !e.LastTimestamp.IsZero():
		return e.LastTimestamp.Time
	}
	return e.EventTime.Time
}

func (q *inquiry) describeEvent(o object, e *corev1.Event) string {
	message := e.Message
	// The events of a container can quote its command and its output.
	if pod, ok := o.(*corev1.Pod); ok && e.InvolvedObject.FieldPath != "" && e.Reason != "Killing" {
		message = q.redact(pod, message)
	}
	return fmt.Sprintf("%s: event %s: %s", identify(o), e.Reason, message)
}
