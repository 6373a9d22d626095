package registry

import (
	"context"
	"fmt"
	"slices"

	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	crdvalidation "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/validation"
	schemavalidation "k8s.io/apiextensions-apiserver/pkg/apiserver/validation"
	"k8s.io/apiextensions-apiserver/pkg/client/applyconfiguration"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/managedfields"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/apiserver/pkg/cel/environment"
	"k8s.io/kube-openapi/pkg/validation/spec"

	"github.com/xebec-io/xebec/api/scheme"
)

// customResourceDefinitions stores CRDs, with the validation of Kubernetes' library. Package custom
// serves the resources that they define.
func customResourceDefinitions() *Resource {
	return &Resource{
		Group: apiextensionsv1.GroupName, Version: "v1", Kind: "CustomResourceDefinition", Name: "customresourcedefinitions", Singular: "customresourcedefinition",
		ShortNames: []string{"crd", "crds"}, Categories: []string{"api-extensions"},
		Prefix:         "apiextensions.k8s.io/customresourcedefinitions",
		New:            func() Object { return &apiextensionsv1.CustomResourceDefinition{} },
		NewList:        func() runtime.Object { return &apiextensionsv1.CustomResourceDefinitionList{} },
		BareFinalizers: true,
		Large:          true,
		Types: func() (managedfields.TypeConverter, error) {
			return applyconfiguration.NewTypeConverter(scheme.Scheme), nil
		},
		RequireVersion: true,
		Cleanup:        apiextensionsv1.CustomResourceCleanupFinalizer,

		Default: mutator(apiextensionsv1.SetObjectDefaults_CustomResourceDefinition),
		PrepareCreate: mutator(func(d *apiextensionsv1.CustomResourceDefinition) {
			d.Status = apiextensionsv1.CustomResourceDefinitionStatus{}
			d.Generation = 1
			rememberStored(d)
		}),
		PrepareUpdate: mutatorWithOld(func(d, old *apiextensionsv1.CustomResourceDefinition) {
			d.Status = *old.Status.DeepCopy()
			bumpGeneration(d, old, d.Spec, old.Spec)
			rememberStored(d)
		}),
		Validate: typedWithOld(validateDefinition),
		Warnings: typedWithOld(definitionWarnings),
		Status:   mutatorWithOld(func(d, old *apiextensionsv1.CustomResourceDefinition) { d.Spec = old.Spec }),
		ValidateStatus: typedWithOld(func(d, old *apiextensionsv1.CustomResourceDefinition) field.ErrorList {
			return checkDefinitions(d, old, crdvalidation.ValidateUpdateCustomResourceDefinitionStatus)
		}),
		Terminating: mutator(func(d *apiextensionsv1.CustomResourceDefinition) {
			for i := range d.Status.Conditions {
				if d.Status.Conditions[i].Type == apiextensionsv1.Terminating {
					return
				}
			}
			d.Status.Conditions = append(d.Status.Conditions, apiextensionsv1.CustomResourceDefinitionCondition{
				Type: apiextensionsv1.Terminating, Status: apiextensionsv1.ConditionTrue, LastTransitionTime: *d.DeletionTimestamp, Reason: "InstanceDeletionPending",
				Message: "CustomResourceDefinition marked for deletion; CustomResource deletion will begin soon",
			})
		}),
	}
}

// rememberStored adds the storage version to status.storedVersions. Earlier versions stay listed
// until the objects have been migrated.
func rememberStored(d *apiextensionsv1.CustomResourceDefinition) {
	for _, v := range d.Spec.Versions {
		if v.Storage && !slices.Contains(d.Status.StoredVersions, v.Name) {
			d.Status.StoredVersions = append(d.Status.StoredVersions, v.Name)
		}
	}
}

func validateDefinition(d, old *apiextensionsv1.CustomResourceDefinition) field.ErrorList {
	if old != nil {
		return checkDefinitions(d, old, crdvalidation.ValidateCustomResourceDefinitionUpdate)
	}
	return checkDefinitions(d, d, func(ctx context.Context, d, _ *apiextensions.CustomResourceDefinition) field.ErrorList {
		return crdvalidation.ValidateCustomResourceDefinition(ctx, d)
	})
}

// checkDefinitions calls a validation function of apiextensions-apiserver, which takes internal
// types. It drops the errors about metadata, which package write reports for every kind.
func checkDefinitions(d, old *apiextensionsv1.CustomResourceDefinition, rule func(_ context.Context, d, old *apiextensions.CustomResourceDefinition) field.ErrorList) field.ErrorList {
	var now, before apiextensions.CustomResourceDefinition
	for to, from := range map[*apiextensions.CustomResourceDefinition]*apiextensionsv1.CustomResourceDefinition{&now: d, &before: old} {
		if err := apiextensionsv1.Convert_v1_CustomResourceDefinition_To_apiextensions_CustomResourceDefinition(from.DeepCopy(), to, nil); err != nil {
			return field.ErrorList{field.Invalid(field.NewPath("spec"), "", err.Error())}
		}
	}
	path := field.NewPath("metadata")
	metaErrs := apivalidation.ValidateObjectMeta(&d.ObjectMeta, false, apivalidation.NameIsDNSSubdomain, path)
	if d != old {
		metaErrs = append(metaErrs, apivalidation.ValidateObjectMetaUpdate(&d.ObjectMeta, &old.ObjectMeta, path)...)
	}
	return slices.DeleteFunc(rule(context.Background(), &now, &before), func(e *field.Error) bool {
		return slices.ContainsFunc(metaErrs, func(s *field.Error) bool { return s.Error() == e.Error() })
	})
}

// definitionWarnings reports the parts of a CRD's schema that have no effect.
func definitionWarnings(d, old *apiextensionsv1.CustomResourceDefinition) (warnings []string) {
	var known []string
	if old != nil {
		known = definitionWarnings(old, nil)
	}
	for _, v := range d.Spec.Versions {
		schema := &apiextensions.JSONSchemaProps{}
		if v.Schema == nil || v.Schema.OpenAPIV3Schema == nil ||
			apiextensionsv1.Convert_v1_JSONSchemaProps_To_apiextensions_JSONSchemaProps(v.Schema.OpenAPIV3Schema.DeepCopy(), schema, nil) != nil {
			continue
		}
		crdvalidation.SchemaHas(schema, func(s *apiextensions.JSONSchemaProps) bool {
			var texts []string
			if s.Format != "" {
				described := &spec.Schema{SchemaProps: spec.SchemaProps{Format: s.Format, Type: []string{s.Type}}}
				for _, format := range schemavalidation.GetUnrecognizedFormats(described, environment.DefaultCompatibilityVersion()) {
					texts = append(texts, fmt.Sprintf("unrecognized format %q", format))
				}
			}
			if s.XListType != nil && *s.XListType == "set" && s.Items != nil && s.Items.Schema != nil && (s.Items.Schema.Type == "object" || s.Items.Schema.Type == "array") {
				texts = append(texts, fmt.Sprintf("x-kubernetes-list-type: set for items of type %q is not supported by server-side apply or CEL validation rules", s.Items.Schema.Type))
			}
			for _, text := range texts {
				if !slices.Contains(known, text) && !slices.Contains(warnings, text) {
					warnings = append(warnings, text)
				}
			}
			return false
		})
	}
	return warnings
}
