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

// ensureFlowControl creates the bootstrap priority levels and flow schemas. It keeps their specs up
// to date with this release as long as their annotation apf.kubernetes.io/autoupdate-spec is
// "true".
func (c *Controller) ensureFlowControl(ctx context.Context) error {
	levels, schemas := c.resource(flowcontrolv1.GroupName, "prioritylevelconfigurations"), c.resource(flowcontrolv1.GroupName, "flowschemas")
	if levels == nil || schemas == nil {
		return nil
	}
	for _, l := range slices.Concat(bootstrap.MandatoryPriorityLevelConfigurations, bootstrap.SuggestedPriorityLevelConfigurations) {
		err := c.ensureSpec(ctx, levels, l.DeepCopy(), func(obj registry.Object) bool {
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
		err := c.ensureSpec(ctx, schemas, s.DeepCopy(), func(obj registry.Object) bool {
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

// ensureSpec creates an object or updates it to this release's spec. set applies the spec and
// reports whether it changed anything.
func (c *Controller) ensureSpec(ctx context.Context, resource *registry.Resource, wanted registry.Object, set func(registry.Object) bool) error {
	if err := c.ensure(ctx, resource, wanted); err != nil {
		return err
	}
	kind := c.Cache.Kind(resource)
	o := kind.Get(kind.Key("", wanted.GetName()))
	if o == nil {
		return nil // just created
	}
	obj, err := o.Decoded()
	if err != nil || obj.GetAnnotations()[flowcontrolv1.AutoUpdateAnnotationKey] != "true" || !set(obj.DeepCopyObject().(registry.Object)) {
		return err
	}
	return c.Writer.Act(ctx, c.target(resource, "", wanted.GetName()), func(obj registry.Object) error {
		if set(obj) {
			obj.SetGeneration(obj.GetGeneration() + 1)
		}
		return nil
	})
}

// updateFlowSchemaStatus sets the Dangling condition of each flow schema, which reports whether its
// priority level is missing.
func (c *Controller) updateFlowSchemaStatus(ctx context.Context) error {
	levels, schemas := c.resource(flowcontrolv1.GroupName, "prioritylevelconfigurations"), c.resource(flowcontrolv1.GroupName, "flowschemas")
	if levels == nil || schemas == nil {
		return nil
	}
	kind := c.Cache.Kind(levels)
	for _, o := range objectsBelow(c.Cache.Kind(schemas), "") {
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
		if hasCondition(schema, about) {
			continue
		}
		about.LastTransitionTime = metav1.Now()
		err = c.Writer.Act(ctx, c.target(schemas, "", schema.Name), func(obj registry.Object) error {
			if now := obj.(*flowcontrolv1.FlowSchema); !hasCondition(now, about) {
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

// hasCondition reports whether a status has a condition, ignoring its timestamp.
func hasCondition(s *flowcontrolv1.FlowSchema, about flowcontrolv1.FlowSchemaCondition) bool {
	return slices.ContainsFunc(s.Status.Conditions, func(c flowcontrolv1.FlowSchemaCondition) bool {
		c.LastTransitionTime = about.LastTransitionTime
		return c == about
	})
}
