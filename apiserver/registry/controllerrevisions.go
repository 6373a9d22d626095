package registry

import (
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/xebec-io/xebec/api/validation"
)

func controllerRevisions() *Resource {
	return &Resource{
		Group: "apps", Version: "v1", Kind: "ControllerRevision", Name: "controllerrevisions", Singular: "controllerrevision", Namespaced: true,
		Prefix:  "controllerrevisions",
		New:     func() Object { return &appsv1.ControllerRevision{} },
		NewList: func() runtime.Object { return &appsv1.ControllerRevisionList{} },

		Validate: typedWithOld(validation.ControllerRevision),

		Columns: []metav1.TableColumnDefinition{
			nameColumn,
			column("Controller", "Controller of the object"),
			column("Revision", appsv1.ControllerRevision{}.SwaggerDoc()["revision"]),
			ageColumn,
		},
		Cells: cells(func(r *appsv1.ControllerRevision, now time.Time) []any {
			controller := none
			if ref := metav1.GetControllerOfNoCopy(r); ref != nil {
				kind := schema.FromAPIVersionAndKind(ref.APIVersion, ref.Kind)
				controller = strings.ToLower(kind.GroupKind().String()) + "/" + ref.Name
			}
			return []any{r.Name, controller, r.Revision, age(r.CreationTimestamp.Time, now)}
		}),
	}
}
