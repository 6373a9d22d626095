// Package custom implements custom resources. It turns a CustomResourceDefinition (CRD) into one
// registry.Resource per version, which is then served like a built-in resource.
//
// The CRD's schema, defaults, CEL rules, subresources and printer columns become the functions of
// that Resource. They are evaluated by Kubernetes' published libraries, so a CRD has the same
// meaning here. Clusters often have hundreds of large CRDs and use few, so a schema is loaded and
// compiled on first use, and released when it is idle.
//
// The package does no I/O except for calling conversion webhooks. Package definition watches the
// cluster's CRDs.
package custom

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/managedfields"
	"k8s.io/apimachinery/pkg/version"

	"github.com/xebec-io/xebec/apiserver/registry"
)

// Definition is a CustomResourceDefinition that is ready for use.
type Definition struct {
	Served []*registry.Resource // one resource for each served version
	Stored *registry.Resource   // the resource of the storage version, which may also be served

	load      Loader
	versions  map[string]*kind
	stored    *kind
	types     func() (managedfields.TypeConverter, error)
	converter *converter // nil: the conversion strategy is None
}

// Loader returns a whole CRD. The result is not modified.
type Loader func() (*apiextensionsv1.CustomResourceDefinition, error)

// Summary returns a CRD without its schemas and large metadata, which are nearly all of its size.
// It suffices for NewLazy, ReconcileStatus and Established, and shares memory with crd.
func Summary(crd *apiextensionsv1.CustomResourceDefinition) *apiextensionsv1.CustomResourceDefinition {
	summary := *crd
	summary.ManagedFields, summary.Annotations = nil, nil
	if approval, ok := crd.Annotations[apiextensionsv1.KubeAPIApprovedAnnotation]; ok {
		summary.Annotations = map[string]string{apiextensionsv1.KubeAPIApprovedAnnotation: approval}
	}
	summary.Spec.Versions = slices.Clone(crd.Spec.Versions)
	for i := range summary.Spec.Versions {
		summary.Spec.Versions[i].Schema = nil
	}
	return &summary
}

// New is NewLazy for a CRD that stays in memory as a whole.
func New(crd *apiextensionsv1.CustomResourceDefinition, call Caller, failed func()) *Definition {
	return NewLazy(crd, func() (*apiextensionsv1.CustomResourceDefinition, error) { return crd, nil }, call, failed)
}

// NewLazy returns the resources of a valid CRD whose names are accepted. crd may be a Summary; load
// is called whenever a schema is needed.
//
// call reaches the conversion webhook, if there is one. If a conversion fails, failed is called:
// the cache keeps that error, so the caller has to replace the Definition in order to retry.
func NewLazy(crd *apiextensionsv1.CustomResourceDefinition, load Loader, call Caller, failed func()) *Definition {
	d := &Definition{load: load, versions: map[string]*kind{}}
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
			retention:        firstRetention,
		}
		d.versions[v.Name] = k
		if v.Storage {
			d.stored = k
		}
	}
	for i := range crd.Spec.Versions {
		v := &crd.Spec.Versions[i]
		resource := d.versions[v.Name].resource(crd)
		if v.Storage {
			d.Stored = resource
		}
		switch {
		case v.Served && v.Storage: // first, so that readers of any version need no conversion
			d.Served = slices.Insert(d.Served, 0, resource)
		case v.Served:
			d.Served = append(d.Served, resource)
		}
	}
	return d
}

// Rows returns the resources of all served versions and of the storage version.
func (d *Definition) Rows() []*registry.Resource {
	if slices.Contains(d.Served, d.Stored) {
		return d.Served
	}
	return append(slices.Clone(d.Served), d.Stored)
}

// How long a compiled schema stays in memory after its last use. Many kinds are written once, when
// a chart is installed. One that has to be compiled a second time is probably in regular use.
const (
	firstRetention = 5 * time.Second
	laterRetention = 10 * time.Minute
)

// ReleaseIdle frees the compiled schemas that have been idle for their retention time. They take
// about seven times the size of their JSON, and are compiled again on the next use.
func (d *Definition) ReleaseIdle() {
	for _, k := range d.versions {
		k.mu.Lock()
		if k.compiled != nil && time.Since(k.lastUse) >= k.retention {
			k.compiled, k.retention = nil, laterRetention
		}
		k.mu.Unlock()
	}
}

// kind is one version of a custom resource.
type kind struct {
	schema.GroupVersionKind
	definition *Definition
	version    *apiextensionsv1.CustomResourceDefinitionVersion

	mu        sync.Mutex // guards the fields below, and is held while compiling
	compiled  *rules     // nil before the first use and after ReleaseIdle
	lastUse   time.Time
	retention time.Duration
}

func (k *kind) resource(crd *apiextensionsv1.CustomResourceDefinition) *registry.Resource {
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

		Default:        func(obj registry.Object) { k.applyDefaults(obj.(*Object)) },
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

// convert converts an object from this version to another.
func (k *kind) convert(obj *Object, to *kind) (registry.Object, error) {
	out := *obj
	out.APIVersion, out.Kind = to.GroupVersion().String(), to.Kind
	if to == k || len(obj.Content) == 0 && obj.Name == "" { // the caller only wants the type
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

// fromStore defaults a stored object by the schema of its stored version, and converts it.
func (k *kind) fromStore(obj *Object) (registry.Object, error) {
	stored, err := schema.ParseGroupVersion(obj.APIVersion)
	was := k.definition.versions[stored.Version]
	if err != nil || was == nil {
		was = k
	}
	if rules, err := was.rules(); err == nil {
		rules.prune(obj.Content, nil)
		rules.applyDefaults(obj.Content)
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
