package registry

import (
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	resourcev1 "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/api/defaults"
	"github.com/xebec-io/xebec/api/validation"
)

func resourceSlices() *Resource {
	doc := resourcev1.ResourceSliceSpec{}.SwaggerDoc()
	return &Resource{
		Group: resourcev1.GroupName, Version: "v1", Kind: "ResourceSlice",
		Name: "resourceslices", Singular: "resourceslice",
		Prefix:        "resourceslices",
		New:           func() Object { return &resourcev1.ResourceSlice{} },
		NewList:       func() runtime.Object { return &resourcev1.ResourceSliceList{} },
		ReturnDeleted: true,

		Default: mutator(defaults.ResourceSlice),
		PrepareCreate: mutator(func(s *resourcev1.ResourceSlice) {
			s.Generation = 1
			dropDisabledSliceFields(&s.Spec)
		}),
		PrepareUpdate: mutatorWithOld(func(s, old *resourcev1.ResourceSlice) {
			bumpGeneration(s, old, s.Spec, old.Spec)
			dropDisabledSliceFields(&s.Spec)
		}),
		Validate: typedWithOld(validation.ResourceSlice),
		Warnings: typedWithOld(func(s, _ *resourcev1.ResourceSlice) []string {
			if name := s.Spec.Driver; name != strings.ToLower(name) {
				return []string{fmt.Sprintf("spec.driver: driver names should be lowercase; %q contains uppercase characters", name)}
			}
			return nil
		}),

		Index: "spec.nodeName", IndexPath: []protowire.Number{2, 3},
		Fields: typed(func(s *resourcev1.ResourceSlice) fields.Set {
			return fields.Set{"spec.nodeName": ptr.Deref(s.Spec.NodeName, ""), "spec.driver": s.Spec.Driver, "spec.pool.name": s.Spec.Pool.Name}
		}),
		Columns: []metav1.TableColumnDefinition{
			nameColumn, column("Node", doc["nodeName"]), column("Driver", doc["driver"]),
			column("Pool", resourcev1.ResourcePool{}.SwaggerDoc()["name"]), ageColumn,
		},
		Cells: cells(func(s *resourcev1.ResourceSlice, now time.Time) []any {
			return []any{s.Name, ptr.Deref(s.Spec.NodeName, ""), s.Spec.Driver, s.Spec.Pool.Name, age(s.CreationTimestamp.Time, now)}
		}),
	}
}
