package registry

import (
	"fmt"
	"strings"
	"time"

	autoscalingv1 "k8s.io/api/autoscaling/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/xebec-io/xebec/api/defaults"
	"github.com/xebec-io/xebec/api/validation"
)

func horizontalPodAutoscalers() *Resource {
	return &Resource{
		Group: "autoscaling", Version: "v2", Kind: "HorizontalPodAutoscaler", Name: "horizontalpodautoscalers", Singular: "horizontalpodautoscaler",
		ShortNames: []string{"hpa"}, Categories: []string{"all"}, Namespaced: true,
		Prefix:  "horizontalpodautoscalers",
		New:     func() Object { return &autoscalingv2.HorizontalPodAutoscaler{} },
		NewList: func() runtime.Object { return &autoscalingv2.HorizontalPodAutoscalerList{} },

		Default:       mutator(defaults.HorizontalPodAutoscaler),
		PrepareCreate: mutator(prepareAutoscaler),
		PrepareUpdate: mutatorWithOld(prepareAutoscalerUpdate),
		Validate:      typedWithOld(validation.HorizontalPodAutoscaler),
		Status:        mutatorWithOld(func(a, old *autoscalingv2.HorizontalPodAutoscaler) { a.Spec = old.Spec }),

		ValidateStatus: typedWithOld(validation.HorizontalPodAutoscalerStatus),
		Columns:        autoscalerColumns,
		Cells:          cells(autoscalerCells),
	}
}

// horizontalPodAutoscalersV1 serves the same objects as autoscaling/v1, which has a field for only
// one metric. The other metrics are in annotations.
func horizontalPodAutoscalersV1() *Resource {
	modern := horizontalPodAutoscalers()
	newer := func(obj Object) *autoscalingv2.HorizontalPodAutoscaler {
		if obj == nil {
			return nil
		}
		return autoscalerToV2(obj.(*autoscalingv1.HorizontalPodAutoscaler))
	}
	// prepare applies a v2 function to a v1 object.
	prepare := func(rule func(a, old *autoscalingv2.HorizontalPodAutoscaler)) func(obj, old Object) {
		return func(obj, old Object) {
			a := newer(obj)
			rule(a, newer(old))
			*obj.(*autoscalingv1.HorizontalPodAutoscaler) = *autoscalerToV1(a)
		}
	}
	r := *modern
	r.Version = "v1"
	r.New = func() Object { return &autoscalingv1.HorizontalPodAutoscaler{} }
	r.NewList = func() runtime.Object { return &autoscalingv1.HorizontalPodAutoscalerList{} }
	r.StoreAs = func(obj Object) (Object, error) {
		a := newer(obj)
		a.SetGroupVersionKind(autoscalingv2.SchemeGroupVersion.WithKind("HorizontalPodAutoscaler"))
		return a, nil
	}
	r.FromStore = func(obj Object) (Object, error) {
		return autoscalerToV1(obj.(*autoscalingv2.HorizontalPodAutoscaler)), nil
	}
	r.Default = mutator(func(a *autoscalingv1.HorizontalPodAutoscaler) {
		if a.Spec.MinReplicas == nil {
			a.Spec.MinReplicas = new(int32(1))
		}
		kind := a.TypeMeta
		*a = *autoscalerToV1(autoscalerToV2(a)) // normalize, as a later read would
		a.TypeMeta = kind
	})
	r.PrepareCreate = func(obj Object) {
		prepare(func(a, _ *autoscalingv2.HorizontalPodAutoscaler) { prepareAutoscaler(a) })(obj, nil)
	}
	r.PrepareUpdate = prepare(prepareAutoscalerUpdate)
	r.Validate = func(obj, old Object) field.ErrorList {
		return validation.HorizontalPodAutoscaler(newer(obj), newer(old))
	}
	r.Status = prepare(func(a, old *autoscalingv2.HorizontalPodAutoscaler) { a.Spec = old.Spec })
	r.ValidateStatus = func(obj, old Object) field.ErrorList {
		return validation.HorizontalPodAutoscalerStatus(newer(obj), newer(old))
	}
	r.Cells = func(obj Object, now time.Time) []any { return autoscalerCells(newer(obj), now) }
	return &r
}

func prepareAutoscaler(a *autoscalingv2.HorizontalPodAutoscaler) {
	a.Status = autoscalingv2.HorizontalPodAutoscalerStatus{}
	a.Generation = 1
}

func prepareAutoscalerUpdate(a, old *autoscalingv2.HorizontalPodAutoscaler) {
	a.Status = old.Status
	bumpGeneration(a, old, a.Spec, old.Spec)
}

var autoscalerColumns = []metav1.TableColumnDefinition{
	nameColumn,
	column("Reference", autoscalingv2.HorizontalPodAutoscalerSpec{}.SwaggerDoc()["scaleTargetRef"]),
	column("Targets", autoscalingv2.HorizontalPodAutoscalerSpec{}.SwaggerDoc()["metrics"]),
	column("MinPods", autoscalingv2.HorizontalPodAutoscalerSpec{}.SwaggerDoc()["minReplicas"]),
	column("MaxPods", autoscalingv2.HorizontalPodAutoscalerSpec{}.SwaggerDoc()["maxReplicas"]),
	column("Replicas", autoscalingv2.HorizontalPodAutoscalerStatus{}.SwaggerDoc()["currentReplicas"]),
	ageColumn,
}

func autoscalerCells(a *autoscalingv2.HorizontalPodAutoscaler, now time.Time) []any {
	least := unset
	if n := a.Spec.MinReplicas; n != nil {
		least = fmt.Sprint(*n)
	}
	return []any{
		a.Name, a.Spec.ScaleTargetRef.Kind + "/" + a.Spec.ScaleTargetRef.Name, metricCell(a), least, int64(a.Spec.MaxReplicas), int64(a.Status.CurrentReplicas),
		age(a.CreationTimestamp.Time, now),
	}
}

// metricCell formats the first metrics, each as current/target.
func metricCell(a *autoscalingv2.HorizontalPodAutoscaler) string {
	const shown = 2
	var list []string
	for i, m := range a.Spec.Metrics {
		var now autoscalingv2.MetricValueStatus
		if i < len(a.Status.CurrentMetrics) {
			now = currentValue(&a.Status.CurrentMetrics[i])
		}
		name, target := "", autoscalingv2.MetricTarget{}
		switch {
		case m.Resource != nil:
			name, target = string(m.Resource.Name)+": ", m.Resource.Target
		case m.ContainerResource != nil:
			name, target = string(m.ContainerResource.Name)+": ", m.ContainerResource.Target
		case m.Pods != nil:
			target = m.Pods.Target
		case m.Object != nil:
			target = m.Object.Target
		case m.External != nil:
			target = m.External.Target
		}
		text := name + metricText(&target, &now)
		if target.AverageValue != nil && (m.Object != nil || m.External != nil) {
			// The other types are always averages.
			text += " (avg)"
		}
		list = append(list, text)
	}
	switch {
	case len(list) == 0:
		return none
	case len(list) > shown:
		return fmt.Sprintf("%s + %d more...", strings.Join(list[:shown], ", "), len(list)-shown)
	}
	return strings.Join(list, ", ")
}

func currentValue(s *autoscalingv2.MetricStatus) autoscalingv2.MetricValueStatus {
	switch {
	case s.Resource != nil:
		return s.Resource.Current
	case s.ContainerResource != nil:
		return s.ContainerResource.Current
	case s.Pods != nil:
		return s.Pods.Current
	case s.Object != nil:
		return s.Object.Current
	case s.External != nil:
		return s.External.Current
	}
	return autoscalingv2.MetricValueStatus{}
}

func metricText(target *autoscalingv2.MetricTarget, now *autoscalingv2.MetricValueStatus) string {
	amount := func(q *resource.Quantity) string {
		if q == nil {
			return "<unknown>"
		}
		return q.String()
	}
	switch {
	case target.AverageUtilization != nil:
		is := "<unknown>"
		if now.AverageUtilization != nil {
			is = fmt.Sprintf("%d%%", *now.AverageUtilization)
		}
		return fmt.Sprintf("%s/%d%%", is, *target.AverageUtilization)
	case target.AverageValue != nil:
		return amount(now.AverageValue) + "/" + target.AverageValue.String()
	case target.Value != nil:
		return amount(now.Value) + "/" + target.Value.String()
	}
	return "<auto>"
}
