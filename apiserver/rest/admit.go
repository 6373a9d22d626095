package rest

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/xebec-io/xebec/apiserver/admission"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/apiserver/write"
)

// admit runs admission on the body of a subresource request, and may mutate it.
func (c *call) admit(operation admission.Operation, kind schema.GroupVersionKind, sent registry.Object, dryRun []string) error {
	return c.api.Writer.AdmitSent(c.context(), c.target(dryRun, ""), write.Sent{Operation: operation, Kind: kind, Object: sent})
}

// admitConnection runs admission on the options of a connect request, such as a
// *corev1.PodExecOptions.
func (c *call) admitConnection(kind string, options runtime.Object) error {
	// Options have no metadata, so they are not Objects.
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(options)
	if err != nil {
		return err
	}
	sent := &unstructured.Unstructured{Object: fields}
	sent.SetGroupVersionKind(corev1.SchemeGroupVersion.WithKind(kind))
	if err := c.admit(admission.Connect, sent.GroupVersionKind(), sent, nil); err != nil {
		return err
	}
	return runtime.DefaultUnstructuredConverter.FromUnstructured(sent.Object, options)
}
