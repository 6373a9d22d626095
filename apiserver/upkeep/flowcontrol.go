package upkeep

import (
	"context"
	"fmt"
	"slices"

	flowcontrolv1 "k8s.io/api/flowcontrol/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apiserver/pkg/apis/flowcontrol/bootstrap"

	"github.com/xebec-io/xebec/api/semantic"
	"github.com/xebec-io/xebec/apiserver/registry"
)

// makeFlowControl makes the priority levels and flow schemas that every cluster begins with. They follow this program's release until somebody sets their annotation
// apf.kubernetes.io/autoupdate-spec to something else.
func (u *Upkeep) makeFlowControl(ctx context.Context) error {
	levels, schemas := u.row(flowcontrolv1.GroupName, "prioritylevelconfigurations"), u.row(flowcontrolv1.GroupName, "flowschemas")
	if levels == nil || schemas == nil {
		return nil
	}
	for _, l := range slices.Concat(bootstrap.MandatoryPriorityLevelConfigurations, bootstrap.SuggestedPriorityLevelConfigurations) {
		err := u.keep(ctx, levels, l.DeepCopy(), func(obj registry.Object) bool {
			now := obj.(*flowcontrolv1.PriorityLevelConfiguration)
			same := semantic.Equal(now.Spec, l.Spec)
			now.Spec = *l.Spec.DeepCopy()
			return !same
		})
		if err != nil {
			return fmt.Errorf("priority level %s: %w", l.Name, err)
		}
	}
	for _, s := range slices.Concat(bootstrap.MandatoryFlowSchemas, bootstrap.SuggestedFlowSchemas) {
		err := u.keep(ctx, schemas, s.DeepCopy(), func(obj registry.Object) bool {
			now := obj.(*flowcontrolv1.FlowSchema)
			same := semantic.Equal(now.Spec, s.Spec)
			now.Spec = *s.Spec.DeepCopy()
			return !same
		})
		if err != nil {
			return fmt.Errorf("flow schema %s: %w", s.Name, err)
		}
	}
	return nil
}

// keep makes an object, or brings it to its release's form. set reports whether that changes anything.
func (u *Upkeep) keep(ctx context.Context, row *registry.Resource, wanted registry.Object, set func(registry.Object) bool) error {
	if err := u.ensure(ctx, row, wanted); err != nil {
		return err
	}
	kind := u.Cache.Kind(row)
	o := kind.Get(kind.Key("", wanted.GetName()))
	if o == nil {
		return nil // just made
	}
	obj, err := o.Decoded()
	if err != nil || obj.GetAnnotations()[flowcontrolv1.AutoUpdateAnnotationKey] != "true" || !set(obj.DeepCopyObject().(registry.Object)) {
		return err
	}
	return u.Writer.Act(ctx, u.target(row, "", wanted.GetName()), func(obj registry.Object) error {
		if set(obj) {
			obj.SetGeneration(obj.GetGeneration() + 1)
		}
		return nil
	})
}

// describeFlowSchemas says in the status of each flow schema whether its priority level exists.
func (u *Upkeep) describeFlowSchemas(ctx context.Context) error {
	levels, schemas := u.row(flowcontrolv1.GroupName, "prioritylevelconfigurations"), u.row(flowcontrolv1.GroupName, "flowschemas")
	if levels == nil || schemas == nil {
		return nil
	}
	kind := u.Cache.Kind(levels)
	for _, o := range objectsBelow(u.Cache.Kind(schemas), "") {
		obj, err := o.Decoded()
		if err != nil {
			return err
		}
		schema := obj.(*flowcontrolv1.FlowSchema)
		level := schema.Spec.PriorityLevelConfiguration.Name
		about := flowcontrolv1.FlowSchemaCondition{
			Type: flowcontrolv1.FlowSchemaConditionDangling, Status: flowcontrolv1.ConditionFalse, Reason: "Found",
			Message: fmt.Sprintf("This FlowSchema references the PriorityLevelConfiguration object named %q and it exists", level),
		}
		if kind.Get(kind.Key("", level)) == nil {
			about.Status, about.Reason = flowcontrolv1.ConditionTrue, "NotFound"
			about.Message = fmt.Sprintf("This FlowSchema references the PriorityLevelConfiguration object named %q but there is no such object", level)
		}
		if said(schema, about) {
			continue
		}
		about.LastTransitionTime = metav1.Now()
		err = u.Writer.Act(ctx, u.target(schemas, "", schema.Name), func(obj registry.Object) error {
			if now := obj.(*flowcontrolv1.FlowSchema); !said(now, about) {
				now.Status.Conditions = []flowcontrolv1.FlowSchemaCondition{about}
			}
			return nil
		})
		if err != nil && !apierrors.IsNotFound(err) {
			return err
		}
	}
	return nil
}

// said reports whether a condition stands in a status, whenever it came there.
func said(s *flowcontrolv1.FlowSchema, about flowcontrolv1.FlowSchemaCondition) bool {
	return slices.ContainsFunc(s.Status.Conditions, func(c flowcontrolv1.FlowSchemaCondition) bool {
		c.LastTransitionTime = about.LastTransitionTime
		return c == about
	})
}
