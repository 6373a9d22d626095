package registry

import (
	resourcev1 "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/xebec-io/xebec/api/defaults"
	"github.com/xebec-io/xebec/api/validation"
)

func resourceClaimTemplates() *Resource {
	return &Resource{
		Group: resourcev1.GroupName, Version: "v1", Kind: "ResourceClaimTemplate",
		Name: "resourceclaimtemplates", Singular: "resourceclaimtemplate", Namespaced: true,
		Prefix:        "resourceclaimtemplates",
		New:           func() Object { return &resourcev1.ResourceClaimTemplate{} },
		NewList:       func() runtime.Object { return &resourcev1.ResourceClaimTemplateList{} },
		ReturnDeleted: true,

		Default:       mutator(defaults.ResourceClaimTemplate),
		PrepareCreate: mutator(func(t *resourcev1.ResourceClaimTemplate) { dropDisabledClaimFields(&t.Spec.Spec) }),
		PrepareUpdate: mutatorWithOld(func(t, _ *resourcev1.ResourceClaimTemplate) { dropDisabledClaimFields(&t.Spec.Spec) }),
		Validate:      typedWithOld(validation.ResourceClaimTemplate),

		Columns: []metav1.TableColumnDefinition{nameColumn, ageColumn},
		Cells:   nameAndAge,
	}
}
