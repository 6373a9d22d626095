package registry

import (
	"cmp"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	eventsv1 "k8s.io/api/events/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/xebec-io/xebec/api/validation"
)

// eventTTL is how long an event is kept after its last update.
const eventTTL = time.Hour

// Events are served by two API groups with different field names, and stored once, as core/v1.
func events() *Resource {
	return &Resource{
		Version: "v1", Kind: "Event", Name: "events", Singular: "event", ShortNames: []string{"ev"}, Namespaced: true,
		Prefix:         "events",
		New:            func() Object { return &corev1.Event{} },
		NewList:        func() runtime.Object { return &corev1.EventList{} },
		CreateOnUpdate: true,
		Expire:         eventTTL,

		BareFinalizers: true,
		ValidName:      anyName, // it starts with the name of an arbitrary object
		Validate:       typedWithOld(validation.Event),

		Fields: typed(func(e *corev1.Event) fields.Set {
			object := &e.InvolvedObject
			return fields.Set{
				"involvedObject.kind":            object.Kind,
				"involvedObject.namespace":       object.Namespace,
				"involvedObject.name":            object.Name,
				"involvedObject.uid":             string(object.UID),
				"involvedObject.apiVersion":      object.APIVersion,
				"involvedObject.resourceVersion": object.ResourceVersion,
				"involvedObject.fieldPath":       object.FieldPath,
				"reason":                         e.Reason,
				"reportingComponent":             e.ReportingController,
				"source":                         or(e.Source.Component, e.ReportingController),
				"type":                           e.Type,
			}
		}),
		Columns: eventColumns,
		Cells:   cells(eventCells),
	}
}

func groupEvents() *Resource {
	return &Resource{
		Group: "events.k8s.io", Version: "v1", Kind: "Event", Name: "events", Singular: "event", ShortNames: []string{"ev"}, Namespaced: true,
		Prefix:         "events",
		New:            func() Object { return &eventsv1.Event{} },
		NewList:        func() runtime.Object { return &eventsv1.EventList{} },
		StoreAs:        func(obj Object) (Object, error) { return coreEvent(obj.(*eventsv1.Event)), nil },
		FromStore:      func(obj Object) (Object, error) { return groupEvent(obj.(*corev1.Event)), nil },
		CreateOnUpdate: true,
		Expire:         eventTTL,

		Validate: typedWithOld(validation.GroupEvent),

		Fields: typed(func(e *eventsv1.Event) fields.Set {
			object := &e.Regarding
			return fields.Set{
				"regarding.kind":            object.Kind,
				"regarding.namespace":       object.Namespace,
				"regarding.name":            object.Name,
				"regarding.uid":             string(object.UID),
				"regarding.apiVersion":      object.APIVersion,
				"regarding.resourceVersion": object.ResourceVersion,
				"regarding.fieldPath":       object.FieldPath,
				"reason":                    e.Reason,
				"reportingController":       e.ReportingController,
				"type":                      e.Type,
			}
		}),
		Columns: eventColumns,
		Cells:   func(obj Object, now time.Time) []any { return eventCells(coreEvent(obj.(*eventsv1.Event)), now) },
	}
}

func coreEvent(e *eventsv1.Event) *corev1.Event {
	out := &corev1.Event{
		TypeMeta:            metav1.TypeMeta{APIVersion: "v1", Kind: "Event"},
		ObjectMeta:          e.ObjectMeta,
		InvolvedObject:      e.Regarding,
		Reason:              e.Reason,
		Message:             e.Note,
		Source:              e.DeprecatedSource,
		FirstTimestamp:      e.DeprecatedFirstTimestamp,
		LastTimestamp:       e.DeprecatedLastTimestamp,
		Count:               e.DeprecatedCount,
		Type:                e.Type,
		EventTime:           e.EventTime,
		Action:              e.Action,
		Related:             e.Related,
		ReportingController: e.ReportingController,
		ReportingInstance:   e.ReportingInstance,
	}
	if e.Series != nil {
		out.Series = &corev1.EventSeries{Count: e.Series.Count, LastObservedTime: e.Series.LastObservedTime}
	}
	return out
}

func groupEvent(e *corev1.Event) *eventsv1.Event {
	out := &eventsv1.Event{
		TypeMeta:                 metav1.TypeMeta{APIVersion: "events.k8s.io/v1", Kind: "Event"},
		ObjectMeta:               e.ObjectMeta,
		Regarding:                e.InvolvedObject,
		Reason:                   e.Reason,
		Note:                     e.Message,
		DeprecatedSource:         e.Source,
		DeprecatedFirstTimestamp: e.FirstTimestamp,
		DeprecatedLastTimestamp:  e.LastTimestamp,
		DeprecatedCount:          e.Count,
		Type:                     e.Type,
		EventTime:                e.EventTime,
		Action:                   e.Action,
		Related:                  e.Related,
		ReportingController:      e.ReportingController,
		ReportingInstance:        e.ReportingInstance,
	}
	if e.Series != nil {
		out.Series = &eventsv1.EventSeries{Count: e.Series.Count, LastObservedTime: e.Series.LastObservedTime}
	}
	return out
}

var eventColumns = []metav1.TableColumnDefinition{
	column("Last Seen", corev1.Event{}.SwaggerDoc()["lastTimestamp"]),
	column("Type", corev1.Event{}.SwaggerDoc()["type"]),
	column("Reason", corev1.Event{}.SwaggerDoc()["reason"]),
	column("Object", corev1.Event{}.SwaggerDoc()["involvedObject"]),
	wide(column("Subobject", corev1.ObjectReference{}.SwaggerDoc()["fieldPath"])),
	wide(column("Source", corev1.Event{}.SwaggerDoc()["source"])),
	column("Message", corev1.Event{}.SwaggerDoc()["message"]),
	wide(column("First Seen", corev1.Event{}.SwaggerDoc()["firstTimestamp"])),
	wide(column("Count", corev1.Event{}.SwaggerDoc()["count"])),
	wide(nameColumn),
}

func eventCells(e *corev1.Event, now time.Time) []any {
	first := e.FirstTimestamp.Time
	if first.IsZero() {
		first = e.EventTime.Time
	}
	last := e.LastTimestamp.Time
	if last.IsZero() {
		last = first
	}
	// The events.k8s.io recorder omits the count for a single occurrence.
	count := cmp.Or(e.Count, 1)
	if e.Series != nil {
		last, count = e.Series.LastObservedTime.Time, e.Series.Count
	}
	object := strings.ToLower(e.InvolvedObject.Kind)
	if e.InvolvedObject.Name != "" {
		object += "/" + e.InvolvedObject.Name
	}
	source := or(e.Source.Component, e.ReportingController)
	if host := or(e.Source.Host, e.ReportingInstance); host != "" {
		source += ", " + host
	}
	return []any{
		age(last, now), e.Type, e.Reason, object, e.InvolvedObject.FieldPath, source, strings.TrimSpace(e.Message),
		age(first, now), int64(count), e.Name,
	}
}
