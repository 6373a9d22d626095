package registry

import (
	"time"

	flowcontrolv1 "k8s.io/api/flowcontrol/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/xebec-io/xebec/api/defaults"
	"github.com/xebec-io/xebec/api/validation"
)

// FlowSchemas and PriorityLevelConfigurations configure API Priority and Fairness (package
// fairness).
func flowSchemas() *Resource {
	return &Resource{
		Group: flowcontrolv1.GroupName, Version: "v1", Kind: "FlowSchema", Name: "flowschemas", Singular: "flowschema",
		Prefix:  "flowschemas",
		New:     func() Object { return &flowcontrolv1.FlowSchema{} },
		NewList: func() runtime.Object { return &flowcontrolv1.FlowSchemaList{} },

		Default: mutator(defaults.FlowSchema),
		PrepareCreate: mutator(func(s *flowcontrolv1.FlowSchema) {
			s.Status = flowcontrolv1.FlowSchemaStatus{}
			s.Generation = 1
		}),
		PrepareUpdate: mutatorWithOld(func(s, old *flowcontrolv1.FlowSchema) {
			s.Status = old.Status
			bumpGeneration(s, old, s.Spec, old.Spec)
		}),
		Validate: typedWithOld(validation.FlowSchema),
		Status: mutatorWithOld(func(s, old *flowcontrolv1.FlowSchema) {
			metav1.ResetObjectMetaForStatus(s, old)
			s.Spec = old.Spec
		}),
		ValidateStatus: typedWithOld(validation.FlowSchemaStatus),

		Columns: []metav1.TableColumnDefinition{
			nameColumn,
			column("PriorityLevel", flowcontrolv1.PriorityLevelConfigurationReference{}.SwaggerDoc()["name"]),
			column("MatchingPrecedence", flowcontrolv1.FlowSchemaSpec{}.SwaggerDoc()["matchingPrecedence"]),
			column("DistinguisherMethod", flowcontrolv1.FlowSchemaSpec{}.SwaggerDoc()["distinguisherMethod"]),
			ageColumn,
			column("MissingPL", "references a broken or non-existent PriorityLevelConfiguration"),
		},
		Cells: cells(func(s *flowcontrolv1.FlowSchema, now time.Time) []any {
			method, missing := none, "?"
			if s.Spec.DistinguisherMethod != nil {
				method = string(s.Spec.DistinguisherMethod.Type)
			}
			for _, c := range s.Status.Conditions {
				if c.Type == flowcontrolv1.FlowSchemaConditionDangling {
					missing = string(c.Status)
				}
			}
			return []any{s.Name, s.Spec.PriorityLevelConfiguration.Name, int64(s.Spec.MatchingPrecedence), method, age(s.CreationTimestamp.Time, now), missing}
		}),
	}
}

func priorityLevelConfigurations() *Resource {
	return &Resource{
		Group: flowcontrolv1.GroupName, Version: "v1", Kind: "PriorityLevelConfiguration", Name: "prioritylevelconfigurations", Singular: "prioritylevelconfiguration",
		Prefix:  "prioritylevelconfigurations",
		New:     func() Object { return &flowcontrolv1.PriorityLevelConfiguration{} },
		NewList: func() runtime.Object { return &flowcontrolv1.PriorityLevelConfigurationList{} },

		Default: mutator(defaults.PriorityLevelConfiguration),
		PrepareCreate: mutator(func(l *flowcontrolv1.PriorityLevelConfiguration) {
			l.Status = flowcontrolv1.PriorityLevelConfigurationStatus{}
			l.Generation = 1
		}),
		PrepareUpdate: mutatorWithOld(func(l, old *flowcontrolv1.PriorityLevelConfiguration) {
			l.Status = old.Status
			bumpGeneration(l, old, l.Spec, old.Spec)
		}),
		Validate: typedWithOld(validation.PriorityLevelConfiguration),
		Status: mutatorWithOld(func(l, old *flowcontrolv1.PriorityLevelConfiguration) {
			metav1.ResetObjectMetaForStatus(l, old)
			l.Spec = old.Spec
		}),
		ValidateStatus: typedWithOld(validation.PriorityLevelConfigurationStatus),

		Columns: []metav1.TableColumnDefinition{
			nameColumn,
			column("Type", flowcontrolv1.PriorityLevelConfigurationSpec{}.SwaggerDoc()["type"]),
			column("NominalConcurrencyShares", flowcontrolv1.LimitedPriorityLevelConfiguration{}.SwaggerDoc()["nominalConcurrencyShares"]),
			column("Queues", flowcontrolv1.QueuingConfiguration{}.SwaggerDoc()["queues"]),
			column("HandSize", flowcontrolv1.QueuingConfiguration{}.SwaggerDoc()["handSize"]),
			column("QueueLengthLimit", flowcontrolv1.QueuingConfiguration{}.SwaggerDoc()["queueLengthLimit"]),
			ageColumn,
		},
		Cells: cells(func(l *flowcontrolv1.PriorityLevelConfiguration, now time.Time) []any {
			row := []any{l.Name, string(l.Spec.Type), none, none, none, none, age(l.CreationTimestamp.Time, now)}
			if limited := l.Spec.Limited; limited != nil {
				if limited.NominalConcurrencyShares != nil {
					row[2] = int64(*limited.NominalConcurrencyShares)
				}
				if q := limited.LimitResponse.Queuing; q != nil {
					row[3], row[4], row[5] = int64(q.Queues), int64(q.HandSize), int64(q.QueueLengthLimit)
				}
			}
			return row
		}),
	}
}
