package custom

import (
	"fmt"
	"time"

	"k8s.io/apiextensions-apiserver/pkg/apihelpers"
	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	structural "k8s.io/apiextensions-apiserver/pkg/apiserver/schema"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema/cel"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema/defaulting"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema/objectmeta"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema/pruning"
	schemavalidation "k8s.io/apiextensions-apiserver/pkg/apiserver/validation"
	celconfig "k8s.io/apiserver/pkg/apis/cel"
	kjson "sigs.k8s.io/json"

	"github.com/xebec-io/xebec/apiserver/registry"
)

// rules is the compiled schema of a version.
type rules struct {
	schema        *structural.Structural
	whole, status schemavalidation.SchemaValidator // status is nil if the schema has none
	cel           *cel.Validator                   // nil if there are no CEL rules
}

// rules returns the compiled schema. It fails only for a CRD that validation would have rejected.
func (k *kind) rules() (_ *rules, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.lastUse = time.Now(); k.compiled == nil {
		k.compiled, err = k.compile()
	}
	return k.compiled, err
}

// loadSchema returns a private copy of the version's schema, or nil if it has none.
func (k *kind) loadSchema() (*apiextensions.JSONSchemaProps, error) {
	crd, err := k.definition.load()
	if err != nil {
		return nil, err
	}
	s, err := apihelpers.GetSchemaForVersion(crd, k.Version)
	if err != nil || s == nil || s.OpenAPIV3Schema == nil {
		return nil, err
	}
	props := &apiextensions.JSONSchemaProps{}
	return props, apiextensionsv1.Convert_v1_JSONSchemaProps_To_apiextensions_JSONSchemaProps(s.OpenAPIV3Schema, props, nil)
}

// dropDescriptions removes what only the OpenAPI documents need.
func dropDescriptions(s *apiextensions.JSONSchemaProps) {
	if s == nil {
		return
	}
	s.Description = ""
	for name, property := range s.Properties {
		dropDescriptions(&property)
		s.Properties[name] = property
	}
	if s.Items != nil {
		dropDescriptions(s.Items.Schema)
	}
	if s.AdditionalProperties != nil {
		dropDescriptions(s.AdditionalProperties.Schema)
	}
}

func (k *kind) compile() (*rules, error) {
	r := &rules{}
	props, err := k.loadSchema()
	if err == nil {
		dropDescriptions(props)
		r.schema, err = structural.NewStructural(props)
	}
	if err != nil {
		return nil, fmt.Errorf("read the schema of %s: %w", k.GroupVersionKind, err)
	}
	if r.whole, _, err = schemavalidation.NewSchemaValidator(props); err != nil {
		return nil, fmt.Errorf("compile the schema of %s: %w", k.GroupVersionKind, err)
	}
	if k.hasStatus() && props != nil {
		if status, ok := props.Properties["status"]; ok {
			if r.status, _, err = schemavalidation.NewSchemaValidator(&status); err != nil {
				return nil, fmt.Errorf("compile the schema of the status of %s: %w", k.GroupVersionKind, err)
			}
		}
	}
	r.cel = cel.NewValidator(r.schema, true, celconfig.PerCallLimit)
	return r, nil
}

// prune removes the fields that the schema lacks, and reports their paths to unknown if it is set.
func (r *rules) prune(content map[string]any, unknown func(path string)) {
	options := structural.UnknownFieldPathOptions{TrackUnknownFieldPaths: unknown != nil}
	paths := pruning.PruneWithOptions(content, r.schema, true, options)
	defaulting.PruneNonNullableNullsWithoutDefaults(content, r.schema)
	for _, path := range paths {
		unknown(path)
	}
}

func (r *rules) applyDefaults(content map[string]any) { defaulting.Default(content, r.schema) }

// applyDefaults applies the schema's defaults to an object.
func (k *kind) applyDefaults(obj *Object) {
	rules, err := k.rules()
	if err != nil {
		return // validation reports it
	}
	if obj.Content == nil {
		obj.Content = map[string]any{}
	}
	rules.applyDefaults(obj.Content)
}

// unmarshal decodes and prunes a request body.
func (k *kind) unmarshal(data []byte, obj registry.Object) (strict []error, err error) {
	rules, err := k.rules()
	if err != nil {
		return nil, err
	}
	whole := map[string]any{}
	if strict, err = kjson.UnmarshalStrict(data, &whole); err != nil {
		return nil, err
	}
	o := obj.(*Object)
	unknown, err := o.set(whole, objectmeta.ObjectMetaOptions{ReturnUnknownFieldPaths: true})
	if err != nil {
		return nil, err
	}
	o.Kind, o.APIVersion = "", ""
	rules.prune(o.Content, func(path string) { unknown = append(unknown, path) })
	// Embedded resources have metadata of their own.
	invalid, paths := objectmeta.CoerceWithOptions(nil, o.Content, rules.schema, false, objectmeta.CoerceOptions{ReturnUnknownFieldPaths: true})
	if invalid != nil {
		return nil, invalid
	}
	for _, path := range append(unknown, paths...) {
		strict = append(strict, fmt.Errorf("unknown field %q", path))
	}
	return strict, nil
}
