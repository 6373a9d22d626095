package rest

import (
	"net/url"
	"strings"
	"unicode"
	"unicode/utf8"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/internalversion"
	metascheme "k8s.io/apimachinery/pkg/apis/meta/internalversion/scheme"
	listvalidation "k8s.io/apimachinery/pkg/apis/meta/internalversion/validation"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metav1validation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	operator "k8s.io/apimachinery/pkg/selection"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/xebec-io/xebec/apiserver/cache"
	"github.com/xebec-io/xebec/apiserver/registry"
)

// decodeOptions decodes and validates the options in a request's query.
func decodeOptions[T runtime.Object](query url.Values, into T, validate func(T) field.ErrorList) error {
	if err := metascheme.ParameterCodec.DecodeParameters(query, metav1.SchemeGroupVersion, into); err != nil {
		return apierrors.NewBadRequest(err.Error())
	}
	return invalidOptions(into, validate(into))
}

func invalidOptions(options runtime.Object, errs field.ErrorList) error {
	if len(errs) == 0 {
		return nil
	}
	kind := "ListOptions"
	switch options.(type) {
	case *metav1.CreateOptions:
		kind = "CreateOptions"
	case *metav1.UpdateOptions:
		kind = "UpdateOptions"
	case *metav1.PatchOptions:
		kind = "PatchOptions"
	case *metav1.DeleteOptions:
		kind = "DeleteOptions"
	}
	return apierrors.NewInvalid(schema.GroupKind{Group: metav1.GroupName, Kind: kind}, "", errs)
}

// manager returns the field manager name for managedFields: the fieldManager option, or else the
// program name from the User-Agent.
func (c *call) manager(said string) string {
	if said != "" {
		return said
	}
	program, _, _ := strings.Cut(c.r.UserAgent(), "/")
	name := make([]byte, 0, len(program))
	for _, r := range program {
		if !unicode.IsPrint(r) {
			continue
		}
		if len(name)+utf8.RuneLen(r) > metav1validation.FieldManagerMaxLength {
			break
		}
		name = utf8.AppendRune(name, r)
	}
	if len(name) == 0 {
		return "unknown"
	}
	return string(name)
}

// selection describes the objects that a list or watch selects.
type selection struct {
	resource  *registry.Resource
	namespace string // empty: all
	within    string // the key prefix of that namespace
	labels    labels.Selector
	fields    fields.Selector     // nil: no field selector
	terms     fields.Requirements // of fields
	scope     cache.Scope         // the narrowest watch cache scope that includes them all
}

func (c *call) listOptions() (*internalversion.ListOptions, *selection, error) {
	o := &internalversion.ListOptions{}
	if err := metascheme.ParameterCodec.DecodeParameters(c.query, metav1.SchemeGroupVersion, o); err != nil {
		return nil, nil, apierrors.NewBadRequest(err.Error())
	}
	o.Watch = c.verb == "watch"
	internalversion.SetListOptionsDefaults(o, true)
	if err := invalidOptions(nil, listvalidation.ValidateListOptions(o, true)); err != nil {
		return nil, nil, err
	}
	s := &selection{resource: c.resource, namespace: c.Namespace, labels: labels.Everything(), scope: cache.Scope{Namespace: c.Namespace}}
	if c.Namespace != "" {
		s.within = c.api.Cache.Kind(c.resource).Key(c.Namespace, "")
	}
	if o.LabelSelector != nil {
		s.labels = o.LabelSelector
	}
	if o.FieldSelector != nil && !o.FieldSelector.Empty() {
		s.fields = o.FieldSelector
		known := cache.FieldsOf(c.resource, c.resource.New())
		for _, r := range s.fields.Requirements() {
			if !known.Has(r.Field) {
				return nil, nil, apierrors.NewBadRequest(unknownField(c.resource, r.Field))
			}
		}
	}
	if c.Name != "" { // a watch of one object
		if s.fields == nil { // keep an existing selector: a node's authorization may depend on it
			s.fields = fields.OneTermEqualSelector("metadata.name", c.Name)
		}
		if name, ok := s.fields.RequiresExactMatch("metadata.name"); !ok || name != c.Name {
			return nil, nil, apierrors.NewBadRequest("fieldSelector metadata.name doesn't match requested name")
		}
	}
	if s.fields != nil {
		s.terms = s.fields.Requirements()
		if name, ok := s.fields.RequiresExactMatch("metadata.name"); ok && (c.Namespace != "" || !c.resource.Namespaced) {
			s.scope.Name = name
		} else if value, ok := s.fields.RequiresExactMatch(c.resource.Index); ok && c.resource.Index != "" && value != "" {
			s.scope = cache.Scope{Index: value}
		}
	}
	return o, s, nil
}

// unknownField returns the message for an unsupported field in a selector. Kubernetes words it
// differently for resources without selectable fields of their own.
func unknownField(r *registry.Resource, name string) string {
	if r.Fields == nil && r.Unmarshal == nil {
		if _, _, err := runtime.DefaultMetaV1FieldSelectorConversion(name, ""); err != nil {
			return err.Error()
		}
	}
	return "field label not supported: " + name
}

// has reports whether an object is selected. It fails if the object cannot be decoded.
func (s *selection) has(o *cache.Object) (bool, error) {
	if inside := strings.HasPrefix(o.Key, s.within); !inside || s.all() {
		return inside, nil
	}
	for _, term := range s.terms {
		if value, err := o.Field(term.Field); err != nil || (value == term.Value) == (term.Operator == operator.NotEquals) {
			return false, err
		}
	}
	if s.labels.Empty() {
		return true, nil
	}
	set, err := o.Labels()
	return err == nil && s.labels.Matches(labels.Set(set)), err
}
