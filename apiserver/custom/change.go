package custom

import (
	"context"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema/cel"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema/cel/model"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema/listtype"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema/objectmeta"
	schemavalidation "k8s.io/apiextensions-apiserver/pkg/apiserver/validation"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
	celconfig "k8s.io/apiserver/pkg/apis/cel"
	"k8s.io/apiserver/pkg/cel/common"

	"github.com/xebec-io/xebec/api/semantic"
	"github.com/xebec-io/xebec/apiserver/registry"
)

func (k *kind) prepareCreate(obj registry.Object) {
	if k.hasStatus() {
		delete(obj.(*Object).Content, "status")
	}
	obj.SetGeneration(1)
}

func (k *kind) prepareUpdate(obj, old registry.Object) {
	now, before := obj.(*Object), old.(*Object)
	if k.hasStatus() {
		copyField(now.Content, before.Content, "status")
	}
	if !semantic.Equal(now.Content, before.Content) {
		now.Generation = before.Generation + 1
	}
}

// prepareStatus discards all changes of an update except those to the status and managedFields.
func prepareStatus(obj, old registry.Object) {
	now, before := obj.(*Object), old.DeepCopyObject().(*Object)
	managers := now.ManagedFields
	copyField(before.Content, now.Content, "status")
	now.ObjectMeta, now.Content = before.ObjectMeta, before.Content
	now.ManagedFields = managers
}

// copyField copies a top-level field from another object, or deletes it if it is absent there.
func copyField(content, from map[string]any, name string) {
	if value, ok := from[name]; ok {
		content[name] = runtime.DeepCopyJSONValue(value)
	} else {
		delete(content, name)
	}
}

// unstructured returns an object in the form that schema validation and CEL rules see.
func (k *kind) unstructured(obj registry.Object) map[string]any {
	o := *obj.(*Object)
	o.APIVersion, o.Kind = k.GroupVersion().String(), k.Kind
	return o.Whole()
}

func (k *kind) validate(obj, old registry.Object) field.ErrorList {
	rules, err := k.rules()
	if err != nil {
		return field.ErrorList{field.InternalError(nil, err)}
	}
	whole := k.unstructured(obj)
	if old == nil {
		errs := schemavalidation.ValidateCustomResource(nil, whole, rules.whole)
		errs = append(errs, k.validateReplicas(whole)...)
		errs = append(errs, objectmeta.Validate(context.Background(), nil, whole, rules.schema, false)...)
		errs = append(errs, listtype.ValidateListSetsAndMaps(nil, rules.schema, whole)...)
		return append(errs, rules.evaluate(whole, nil, errs)...)
	}
	// Validation ratcheting: an invalid value may stay if it has not changed.
	before := k.unstructured(old)
	pair := common.NewCorrelatedObject(whole, before, &model.Structural{Structural: rules.schema})
	errs := schemavalidation.ValidateCustomResourceUpdate(nil, whole, before, rules.whole, schemavalidation.WithRatcheting(pair))
	errs = append(errs, k.validateReplicas(whole)...)
	errs = append(errs, objectmeta.Validate(context.Background(), nil, whole, rules.schema, false)...)
	errs = append(errs, rules.validateLists(whole, before)...)
	return append(errs, rules.evaluate(whole, before, errs, cel.WithRatcheting(pair))...)
}

func (k *kind) validateStatus(obj, old registry.Object) field.ErrorList {
	rules, err := k.rules()
	if err != nil {
		return field.ErrorList{field.InternalError(nil, err)}
	}
	whole, before := k.unstructured(obj), k.unstructured(old)
	pair := common.NewCorrelatedObject(whole, before, &model.Structural{Structural: rules.schema})
	var errs field.ErrorList
	if status, ok := whole["status"]; ok && rules.status != nil {
		errs = schemavalidation.ValidateCustomResourceUpdate(field.NewPath("status"), status, before["status"], rules.status, schemavalidation.WithRatcheting(pair.Key("status")))
	}
	errs = append(errs, k.validateReplicas(whole)...)
	errs = append(errs, rules.validateLists(whole, before)...)
	return append(errs, rules.evaluate(whole, before, errs, cel.WithRatcheting(pair))...)
}

func (r *rules) validateLists(whole, before map[string]any) field.ErrorList {
	if len(listtype.ValidateListSetsAndMaps(nil, r.schema, before)) > 0 {
		return nil
	}
	return listtype.ValidateListSetsAndMaps(nil, r.schema, whole)
}

// evaluate runs the CEL rules within a cost budget. It skips them if found has errors that would
// make their results misleading.
func (r *rules) evaluate(whole, before map[string]any, found field.ErrorList, options ...cel.Option) field.ErrorList {
	if r.cel == nil {
		return nil
	}
	confusing := []field.ErrorType{field.ErrorTypeNotSupported, field.ErrorTypeRequired, field.ErrorTypeTooLong, field.ErrorTypeTooMany, field.ErrorTypeTypeInvalid}
	if slices.ContainsFunc(found, func(e *field.Error) bool { return slices.Contains(confusing, e.Type) }) {
		return field.ErrorList{field.Invalid(nil, nil, "some validation rules were not checked because the object was invalid; correct the existing errors to complete validation")}
	}
	var old any // an interface that holds a nil map is not nil
	if before != nil {
		old = before
	}
	errs, _ := r.cel.Validate(context.Background(), nil, r.schema, whole, old, celconfig.RuntimeCELCostBudget, options...)
	return errs
}

// finalizerWarnings returns warnings about the names of newly added finalizers.
func finalizerWarnings(obj, old registry.Object) (warnings []string) {
	var before []string
	if old != nil {
		before = old.GetFinalizers()
	}
	known := []string{metav1.FinalizerOrphanDependents, metav1.FinalizerDeleteDependents, string(corev1.FinalizerKubernetes)}
	for _, name := range obj.GetFinalizers() {
		if slices.Contains(before, name) {
			continue
		}
		for _, text := range validation.IsQualifiedName(name) {
			warnings = append(warnings, fmt.Sprintf("metadata.finalizers: %q: %s", name, text))
		}
		if strings.Contains(name, "/") || slices.Contains(known, name) {
			continue
		}
		path := ""
		if strings.Contains(name, ".") {
			path = " including a path (/)"
		}
		warnings = append(warnings, fmt.Sprintf("metadata.finalizers: %q: prefer a domain-qualified finalizer name%s to avoid accidental conflicts with other finalizer writers", name, path))
	}
	return warnings
}
