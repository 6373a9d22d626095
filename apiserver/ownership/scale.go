package ownership

import (
	autoscalingv1 "k8s.io/api/autoscaling/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/managedfields"
	"sigs.k8s.io/structured-merge-diff/v6/fieldpath"

	"github.com/xebec-io/xebec/apiserver/registry"
)

// ScalePart is the scale subresource of any kind.
var ScalePart = Part{GroupVersionKind: autoscalingv1.SchemeGroupVersion.WithKind("Scale"), Subresource: "scale"}

// Replicas returns the handler that translates between an object's managedFields and those of its
// Scale, which shares only the replicas field.
func Replicas(entries []metav1.ManagedFieldsEntry, resource *registry.Resource) *managedfields.ScaleHandler {
	path := fieldpath.MakePathOrDie("spec", "replicas")
	if resource.Scale.Path != nil {
		path = nil
		for _, name := range resource.Scale.Path {
			path = append(path, fieldpath.PathElement{FieldName: &name})
		}
	}
	return managedfields.NewScaleHandler(entries, resource.GroupVersion(), managedfields.ResourcePathMappings{resource.GroupVersion().String(): path})
}
