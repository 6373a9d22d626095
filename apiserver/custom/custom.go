// Package custom implements custom resources. It turns a CustomResourceDefinition (CRD) into one
// registry.Resource per version, which is then served like a built-in resource.
//
// The CRD's schema, defaults, CEL rules, subresources and printer columns become the functions of
// that Resource. They are evaluated by Kubernetes' published libraries, so a CRD has the same
// meaning here. They are compiled on first use, because clusters often have hundreds of CRDs and
// use few.
//
// The package does no I/O except for calling conversion webhooks. Package definition watches the
// cluster's CRDs.
package custom

import (
	"cmp"
	"fmt"
	"slices"
	"sync"

	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/managedfields"
	"k8s.io/apimachinery/pkg/version"

	"github.com/xebec-io/xebec/apiserver/registry"
)

// Definition is a CustomResourceDefinition that is ready for use.
type Definition struct {
	Served []*registry.Resource // a row for each version that is served
	Stored *registry.Resource   // the row of the version in which the objects are kept. It may be served, too

	versions  map[string]*kind
	stored    *kind
	types     func() (managedfields.TypeConverter, error)
	converter *converter // nil: versions differ only in name and in which fields they have
}

// New returns what a definition defines. It must be valid, and have accepted names. call asks the webhook that converts objects from one version to another, if there
// is one. When it cannot, failed is called: objects that could not be read then are not read again by these rows.
func New(crd *apiextensionsv1.CustomResourceDefinition, call Caller, failed func()) *Definition {
	d := &Definition{versions: map[string]*kind{}}
	if c := crd.Spec.Conversion; c != nil && c.Strategy == apiextensionsv1.WebhookConverter && c.Webhook != nil && c.Webhook.ClientConfig != nil {
		d.converter = newConverter(c.Webhook, call, failed)
	}
	d.types = sync.OnceValues(d.mergeTypes)
	for i := range crd.Spec.Versions {
		v := &crd.Spec.Versions[i]
		k := &kind{
			GroupVersionKind: schema.GroupVersionKind{Group: crd.Spec.Group, Version: v.Name, Kind: crd.Status.AcceptedNames.Kind},
			definition:       d,
			version:          v,
		}
		k.rules = sync.OnceValues(k.compile)
		d.versions[v.Name] = k
		if v.Storage {
			d.stored = k
		}
	}
	for i := range crd.Spec.Versions {
		v := &crd.Spec.Versions[i]
		row := d.versions[v.Name].row(crd)
		if v.Storage {
			d.Stored = row
		}
		switch {
		case v.Served && v.Storage: // it comes first: who wants objects in any version gets them without a conversion
			d.Served = slices.Insert(d.Served, 0, row)
		case v.Served:
			d.Served = append(d.Served, row)
		}
	}
	return d
}

// Rows returns all rows that objects are read by.
func (d *Definition) Rows() []*registry.Resource {
	if slices.Contains(d.Served, d.Stored) {
		return d.Served
	}
	return append(slices.Clone(d.Served), d.Stored)
}

// kind is one version of what a definition defines.
type kind struct {
	schema.GroupVersionKind
	definition *Definition
	version    *apiextensionsv1.CustomResourceDefinitionVersion
	rules      func() (*rules, error)
}

func (k *kind) row(crd *apiextensionsv1.CustomResourceDefinition) *registry.Resource {
	names := crd.Status.AcceptedNames
	r := &registry.Resource{
		Group: k.Group, Version: k.Version, Kind: k.Kind, ListKind: names.ListKind,
		Name: names.Plural, Singular: names.Singular, ShortNames: names.ShortNames, Categories: names.Categories,
		Namespaced: crd.Spec.Scope == apiextensionsv1.NamespaceScoped,
		Prefix:     k.Group + "/" + names.Plural,

		New: func() registry.Object { return &Object{} },
		StoreAs: func(obj registry.Object) (registry.Object, error) {
			return k.convert(obj.(*Object), k.definition.stored)
		},
		FromStore: func(obj registry.Object) (registry.Object, error) { return k.fromStore(obj.(*Object)) },
		Unmarshal: k.unmarshal,
		Types:     k.definition.types,
		Schema:    k.openAPI,

		Default:        func(obj registry.Object) { k.fillIn(obj.(*Object)) },
		PrepareCreate:  k.prepareCreate,
		PrepareUpdate:  k.prepareUpdate,
		Validate:       k.validate,
		Warnings:       finalizerWarnings,
		RequireVersion: true,
	}
	if k.hasStatus() {
		r.Status, r.ValidateStatus = prepareStatus, k.validateStatus
	}
	if s := k.version.Subresources; s != nil && s.Scale != nil {
		r.Scale = scale(s.Scale)
	}
	if fields := k.version.SelectableFields; len(fields) > 0 {
		r.Fields = selectableFields(fields)
	}
	r.Columns, r.Cells = columns(k.version.AdditionalPrinterColumns)
	if k.version.Deprecated {
		r.Deprecated = deprecation(crd, k.version)
	}
	if crd.DeletionTimestamp != nil {
		r.Ending = "create not allowed while custom resource definition is terminating"
	}
	return r
}

func (k *kind) hasStatus() bool {
	return k.version.Subresources != nil && k.version.Subresources.Status != nil
}

// convert returns an object of this version as another one.
func (k *kind) convert(obj *Object, to *kind) (registry.Object, error) {
	out := *obj
	out.APIVersion, out.Kind = to.GroupVersion().String(), to.Kind
	if to == k || len(obj.Content) == 0 && obj.Name == "" { // somebody only wants to know the type
		return &out, nil
	}
	if k.definition.converter != nil {
		converted, err := k.definition.converter.convert(obj, k, to)
		if err != nil {
			return nil, fmt.Errorf("conversion webhook for %v failed: %w", k.GroupVersionKind, err)
		}
		out = *converted
	} else {
		out.Content = runtime.DeepCopyJSON(obj.Content)
	}
	if rules, err := to.rules(); err == nil {
		rules.prune(out.Content, nil)
	}
	return &out, nil
}

// fromStore reads what was stored, perhaps as another version: it gets the defaults of that version.
func (k *kind) fromStore(obj *Object) (registry.Object, error) {
	stored, err := schema.ParseGroupVersion(obj.APIVersion)
	was := k.definition.versions[stored.Version]
	if err != nil || was == nil {
		was = k
	}
	if rules, err := was.rules(); err == nil {
		rules.prune(obj.Content, nil)
		rules.fillIn(obj.Content)
	}
	if obj.Generation == 0 {
		obj.Generation = 1
	}
	return was.convert(obj, k)
}

func deprecation(crd *apiextensionsv1.CustomResourceDefinition, v *apiextensionsv1.CustomResourceDefinitionVersion) string {
	if v.DeprecationWarning != nil {
		return *v.DeprecationWarning
	}
	text := fmt.Sprintf("%s/%s %s is deprecated", crd.Spec.Group, v.Name, crd.Spec.Names.Kind)
	better := ""
	for _, other := range crd.Spec.Versions {
		if other.Served && !other.Deprecated && version.CompareKubeAwareVersionStrings(other.Name, cmp.Or(better, v.Name)) > 0 {
			better = other.Name
		}
	}
	if better != "" {
		text += fmt.Sprintf("; use %s/%s %s", crd.Spec.Group, better, crd.Spec.Names.Kind)
	}
	return text
}
