package validation

import (
	"fmt"
	"reflect"
	"time"

	corev1 "k8s.io/api/core/v1"
	eventsv1 "k8s.io/api/events/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

const (
	longestWord = 128  // limit for an event's action, reason and reporting instance
	longestNote = 1024 // limit for its message
)

// Event validates an event of the core group. An event without an eventTime is a legacy event, for
// which nearly everything is allowed.
func Event(e, _ *corev1.Event) field.ErrorList {
	return event(e.Namespace, &eventsv1.Event{
		EventTime: e.EventTime, Regarding: e.InvolvedObject, ReportingController: e.ReportingController, ReportingInstance: e.ReportingInstance,
		Action: e.Action, Reason: e.Reason, Note: e.Message,
	}, "reportingComponent")
}

// GroupEvent validates an event of the group events.k8s.io, whose rules are stricter. An update may
// change only its series.
func GroupEvent(e, old *eventsv1.Event) field.ErrorList {
	errs := event(e.Namespace, e, "reportingController")
	if old == nil {
		return append(errs, newGroupEvent(e)...)
	}
	return append(errs, changedGroupEvent(e, old)...)
}

func event(namespace string, e *eventsv1.Event, controller string) (errs field.ErrorList) {
	object := e.Regarding.Namespace
	mismatch := field.Invalid(field.NewPath("involvedObject", "namespace"), object, "does not match event.namespace")
	if e.EventTime.IsZero() {
		// Events for cluster-scoped objects are in the default namespace or in none.
		if object != namespace && (object != "" || namespace != metav1.NamespaceDefault) {
			errs = append(errs, mismatch)
		}
		return errs
	}
	if object == "" && namespace != metav1.NamespaceDefault && namespace != metav1.NamespaceSystem {
		errs = append(errs, mismatch)
	}
	errs = append(errs, required(field.NewPath(controller), e.ReportingController)...)
	errs = append(errs, qualifiedName(field.NewPath(controller), e.ReportingController)...)
	for _, word := range []struct{ name, value string }{
		{"reportingInstance", e.ReportingInstance}, {"action", e.Action}, {"reason", e.Reason},
	} {
		errs = append(errs, required(field.NewPath(word.name), word.value)...)
		errs = append(errs, atMost(field.NewPath(word.name), word.value, longestWord)...)
	}
	return append(errs, atMost(field.NewPath("message"), e.Note, longestNote)...)
}

// newGroupEvent requires eventTime, and forbids the deprecated fields.
func newGroupEvent(e *eventsv1.Event) field.ErrorList {
	errs := series(e.Series)
	if e.EventTime.IsZero() {
		errs = append(errs, field.Required(field.NewPath("eventTime"), ""))
	}
	if e.Type != corev1.EventTypeNormal && e.Type != corev1.EventTypeWarning {
		errs = append(errs, field.Invalid(field.NewPath("type"), "", fmt.Sprintf("has invalid value: %v", e.Type)))
	}
	for _, old := range []struct {
		name string
		set  bool
	}{
		{"firstTimestamp", !e.DeprecatedFirstTimestamp.IsZero()},
		{"lastTimestamp", !e.DeprecatedLastTimestamp.IsZero()},
		{"count", e.DeprecatedCount != 0},
		{"source", e.DeprecatedSource != (corev1.EventSource{})},
	} {
		if old.set {
			errs = append(errs, field.Invalid(field.NewPath(old.name), "", "needs to be unset"))
		}
	}
	return errs
}

func changedGroupEvent(e, old *eventsv1.Event) (errs field.ErrorList) {
	if !reflect.DeepEqual(e.Series, old.Series) {
		errs = append(errs, series(e.Series)...)
	}
	for _, f := range []struct {
		name    string
		is, was any
	}{
		{"involvedObject", e.Regarding, old.Regarding},
		{"reason", e.Reason, old.Reason},
		{"message", e.Note, old.Note},
		{"source", e.DeprecatedSource, old.DeprecatedSource},
		{"firstTimestamp", e.DeprecatedFirstTimestamp, old.DeprecatedFirstTimestamp},
		{"lastTimestamp", e.DeprecatedLastTimestamp, old.DeprecatedLastTimestamp},
		{"count", e.DeprecatedCount, old.DeprecatedCount},
		{"type", e.Type, old.Type},
		// Protobuf keeps nanoseconds that JSON does not.
		{"eventTime", microTime(e.EventTime), microTime(old.EventTime)},
		{"action", e.Action, old.Action},
		{"related", e.Related, old.Related},
		{"reportingController", e.ReportingController, old.ReportingController},
		{"reportingInstance", e.ReportingInstance, old.ReportingInstance},
	} {
		errs = append(errs, immutable(field.NewPath(f.name), f.is, f.was)...)
	}
	return errs
}

func series(s *eventsv1.EventSeries) (errs field.ErrorList) {
	if s == nil {
		return nil
	}
	if s.Count < 2 {
		errs = append(errs, field.Invalid(field.NewPath("series.count"), "", "should be at least 2"))
	}
	if s.LastObservedTime.IsZero() {
		errs = append(errs, field.Required(field.NewPath("series.lastObservedTime"), ""))
	}
	return errs
}

func microTime(t metav1.MicroTime) metav1.MicroTime {
	return metav1.NewMicroTime(t.Truncate(time.Microsecond))
}
