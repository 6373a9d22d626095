package custom

import (
	"bytes"
	"encoding/json"
	"fmt"

	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema/objectmeta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	kjson "sigs.k8s.io/json"

	"github.com/xebec-io/xebec/apiserver/ownership"
)

// Object is a custom resource. Its metadata has the same Go type as that of built-in objects, so
// generic code handles both alike.
type Object struct {
	metav1.TypeMeta
	metav1.ObjectMeta
	// Content holds all other fields as decoded JSON: map[string]any, []any, string, int64,
	// float64, bool and nil.
	Content map[string]any
}

var _ ownership.Unstructured = (*Object)(nil)

// DeepCopyObject implements runtime.Object.
func (o *Object) DeepCopyObject() runtime.Object {
	return &Object{TypeMeta: o.TypeMeta, ObjectMeta: *o.ObjectMeta.DeepCopy(), Content: runtime.DeepCopyJSON(o.Content)}
}

// MarshalJSON implements json.Marshaler. It writes kind and apiVersion only if they are set, and
// the metadata before the other fields.
func (o *Object) MarshalJSON() ([]byte, error) {
	var b bytes.Buffer
	b.WriteByte('{')
	if o.Kind != "" {
		fmt.Fprintf(&b, `"apiVersion":%q,"kind":%q,`, o.APIVersion, o.Kind)
	}
	metadata, err := json.Marshal(&o.ObjectMeta)
	if err != nil {
		return nil, err
	}
	b.WriteString(`"metadata":`)
	b.Write(metadata)
	if len(o.Content) == 0 {
		b.WriteByte('}')
		return b.Bytes(), nil
	}
	content, err := json.Marshal(o.Content)
	if err != nil {
		return nil, err
	}
	b.WriteByte(',')
	b.Write(content[1:])
	return b.Bytes(), nil
}

// UnmarshalJSON implements json.Unmarshaler for stored objects. It drops malformed metadata fields,
// because old servers did not validate them.
func (o *Object) UnmarshalJSON(data []byte) error {
	whole := map[string]any{}
	if err := kjson.UnmarshalCaseSensitivePreserveInts(data, &whole); err != nil {
		return err
	}
	_, err := o.set(whole, objectmeta.ObjectMetaOptions{DropMalformedFields: true})
	return err
}

// Whole returns the unstructured content of the object. It implements ownership.Unstructured.
func (o *Object) Whole() map[string]any {
	whole := make(map[string]any, len(o.Content)+3)
	for name, value := range o.Content {
		whole[name] = value
	}
	if o.Kind != "" {
		whole["apiVersion"], whole["kind"] = o.APIVersion, o.Kind
	}
	metadata, err := runtime.DefaultUnstructuredConverter.ToUnstructured(&o.ObjectMeta)
	if err != nil { // cannot fail: ObjectMeta has only plain fields
		panic(fmt.Sprintf("convert ObjectMeta to unstructured: %v", err))
	}
	whole["metadata"] = metadata
	return whole
}

// SetWhole sets the unstructured content of the object. It implements ownership.Unstructured.
func (o *Object) SetWhole(whole map[string]any) error {
	_, err := o.set(whole, objectmeta.ObjectMetaOptions{})
	return err
}

// set splits unstructured content into TypeMeta, ObjectMeta and Content. It returns the paths of
// unknown metadata fields if the options ask for them.
func (o *Object) set(whole map[string]any, options objectmeta.ObjectMetaOptions) (unknown []string, err error) {
	for name, field := range map[string]*string{"kind": &o.Kind, "apiVersion": &o.APIVersion} {
		value, isText := whole[name].(string)
		if whole[name] != nil && !isText {
			return nil, fmt.Errorf("%s must be a string", name)
		}
		*field = value
		delete(whole, name)
	}
	metadata, found, unknown, err := objectmeta.GetObjectMetaWithOptions(whole, options)
	if err != nil {
		return nil, err
	}
	o.ObjectMeta = metav1.ObjectMeta{}
	if found {
		o.ObjectMeta = *metadata
	}
	delete(whole, "metadata")
	o.Content = whole
	return unknown, nil
}
