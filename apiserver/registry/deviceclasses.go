package registry

import (
	resourcev1 "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/xebec-io/xebec/api/validation"
)

func deviceClasses() *Resource {
	return &Resource{
		Group: resourcev1.GroupName, Version: "v1", Kind: "DeviceClass",
		Name: "deviceclasses", Singular: "deviceclass",
		Prefix:        "deviceclasses",
		New:           func() Object { return &resourcev1.DeviceClass{} },
		NewList:       func() runtime.Object { return &resourcev1.DeviceClassList{} },
		ReturnDeleted: true,

		PrepareCreate: func(obj Object) { obj.SetGeneration(1) },
		PrepareUpdate: mutatorWithOld(func(c, old *resourcev1.DeviceClass) { bumpGeneration(c, old, c.Spec, old.Spec) }),
		Validate:      typedWithOld(validation.DeviceClass),

		Columns: []metav1.TableColumnDefinition{nameColumn, ageColumn},
		Cells:   nameAndAge,
	}
}
