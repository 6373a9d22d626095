package registry

import (
	"time"

	resourcev1 "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/xebec-io/xebec/api/defaults"
	"github.com/xebec-io/xebec/api/validation"
)

func deviceTaintRules() *Resource {
	doc := resourcev1.DeviceTaint{}.SwaggerDoc()
	return &Resource{
		Group: resourcev1.GroupName, Version: "v1", Kind: "DeviceTaintRule",
		Name: "devicetaintrules", Singular: "devicetaintrule",
		Prefix:         "devicetaintrules",
		New:            func() Object { return &resourcev1.DeviceTaintRule{} },
		NewList:        func() runtime.Object { return &resourcev1.DeviceTaintRuleList{} },
		RequireVersion: true,

		Default:       mutator(defaults.DeviceTaintRule),
		PrepareCreate: mutator(func(r *resourcev1.DeviceTaintRule) { r.Status, r.Generation = resourcev1.DeviceTaintRuleStatus{}, 1 }),
		PrepareUpdate: mutatorWithOld(func(r, old *resourcev1.DeviceTaintRule) {
			r.Status = old.Status
			if is, was := &r.Spec.Taint, &old.Spec.Taint; is.Effect != was.Effect && is.TimeAdded.Equal(was.TimeAdded) {
				// tolerationSeconds count from when the effect began.
				is.TimeAdded = new(metav1.Now().Rfc3339Copy())
			}
			bumpGeneration(r, old, r.Spec, old.Spec)
		}),
		Validate: typedWithOld(validation.DeviceTaintRule),
		Status: mutatorWithOld(func(o, old *resourcev1.DeviceTaintRule) {
			metav1.ResetObjectMetaForStatus(o, old)
			o.Spec = old.Spec
		}),
		ValidateStatus: typedWithOld(validation.DeviceTaintRuleStatus),

		Columns: []metav1.TableColumnDefinition{
			nameColumn, column("Key", doc["key"]), column("Value", doc["value"]), column("Effect", doc["effect"]),
			column("TimeAdded", doc["timeAdded"]), ageColumn,
		},
		Cells: cells(func(r *resourcev1.DeviceTaintRule, now time.Time) []any {
			t := &r.Spec.Taint
			return []any{r.Name, t.Key, t.Value, string(t.Effect), age(t.TimeAdded.Time, now), age(r.CreationTimestamp.Time, now)}
		}),
	}
}
