package ownership

import (
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/managedfields"
	"sigs.k8s.io/structured-merge-diff/v6/typed"
	"sigs.k8s.io/structured-merge-diff/v6/value"

	"github.com/xebec-io/xebec/apiserver/registry"
)

// structured is a TypeConverter that skips schema validation for values of a kind's Go type. They
// always fit the schema, and validating them is half the cost of an update. A client's apply
// configuration is unstructured and is still validated.
type structured struct {
	managedfields.TypeConverter
	kind  schema.GroupVersionKind
	empty *typed.TypedValue // provides the schema
}

func (f *FieldManager) typesOf(kind schema.GroupVersionKind, resource *registry.Resource) (managedfields.TypeConverter, error) {
	obj, err := f.versions.New(kind)
	if err != nil {
		return nil, err
	}
	types := f.types()
	if resource != nil && resource.Types != nil {
		if types, err = resource.Types(); err != nil {
			return nil, err
		}
	}
	if _, ok := obj.(Unstructured); ok {
		return untyped{types}, nil
	}
	empty, err := types.ObjectToTyped(obj)
	if err != nil {
		return nil, err
	}
	return structured{types, kind, empty}, nil
}

// untyped is a TypeConverter that converts an Unstructured object from its unstructured content.
type untyped struct{ managedfields.TypeConverter }

// ObjectToTyped implements managedfields.TypeConverter.
func (u untyped) ObjectToTyped(obj runtime.Object, opts ...typed.ValidationOptions) (*typed.TypedValue, error) {
	if o, ok := obj.(Unstructured); ok {
		obj = &unstructured.Unstructured{Object: o.Whole()}
	}
	return u.TypeConverter.ObjectToTyped(obj, opts...)
}

// ObjectToTyped implements managedfields.TypeConverter.
func (s structured) ObjectToTyped(obj runtime.Object, opts ...typed.ValidationOptions) (*typed.TypedValue, error) {
	if _, generic := obj.(*unstructured.Unstructured); generic || obj.GetObjectKind().GroupVersionKind() != s.kind {
		return s.TypeConverter.ObjectToTyped(obj, opts...)
	}
	v, err := value.NewValueReflect(obj)
	if err != nil {
		return nil, err
	}
	//lint:ignore SA1019 it is deprecated because the check is said to be cheap now: with it, BenchmarkUpdateStatus takes twice as long
	return typed.AsTypedUnvalidated(v, s.empty.Schema(), s.empty.TypeRef()), nil
}
