package discovery

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"slices"

	apidiscoveryv2 "k8s.io/api/apidiscovery/v2"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/xebec-io/xebec/apiserver/registry"
)

func sorted(list []registry.Action) []registry.Action {
	slices.SortFunc(list, func(a, b registry.Action) int { return cmp.Compare(a.Name, b.Name) })
	return list
}

// legacyDocuments builds the unaggregated discovery documents, by path.
func legacyDocuments(groups []*apiGroup) map[string]runtime.Object {
	core := &metav1.APIVersions{TypeMeta: metav1.TypeMeta{Kind: "APIVersions"}, ServerAddressByClientCIDRs: []metav1.ServerAddressByClientCIDR{}}
	others := &metav1.APIGroupList{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "APIGroupList"}, Groups: []metav1.APIGroup{}}
	documents := map[string]runtime.Object{"/api": core, "/apis": others}
	for _, g := range groups {
		about := metav1.APIGroup{Name: g.name}
		for _, v := range g.versions {
			name := schema.GroupVersion{Group: g.name, Version: v.name}.String()
			about.Versions = append(about.Versions, metav1.GroupVersionForDiscovery{GroupVersion: name, Version: v.name})
			path := "/apis/" + name
			if g.name == "" {
				path = "/api/" + name
				core.Versions = append(core.Versions, v.name)
			}
			documents[path] = resourceList(name, v.resources)
		}
		if g.name == "" {
			continue
		}
		about.PreferredVersion = about.Versions[0]
		others.Groups = append(others.Groups, about)
		alone := about.DeepCopy()
		alone.TypeMeta = metav1.TypeMeta{APIVersion: "v1", Kind: "APIGroup"}
		documents["/apis/"+g.name] = alone
	}
	return documents
}

func resourceList(groupVersion string, resources []*registry.Resource) *metav1.APIResourceList {
	list := &metav1.APIResourceList{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "APIResourceList"}, GroupVersion: groupVersion}
	if groupVersion == "v1" {
		list.APIVersion = "" // the core group's document predates API groups
	}
	for _, r := range resources {
		if r.Kind != "" {
			list.APIResources = append(list.APIResources, metav1.APIResource{
				Name: r.Name, SingularName: r.Singular, Namespaced: r.Namespaced, Kind: r.Kind, Verbs: verbs(r),
				ShortNames: r.ShortNames, Categories: r.Categories, StorageVersionHash: storageHash(r),
			})
		}
		for _, sub := range subresources(r) {
			entry := metav1.APIResource{Name: r.Name + "/" + sub.Name, Namespaced: r.Namespaced, Kind: sub.Kind, Verbs: sub.Verbs}
			if sub.Group != r.Group || sub.Version != r.Version {
				entry.Group, entry.Version = sub.Group, sub.Version
			}
			list.APIResources = append(list.APIResources, entry)
		}
	}
	slices.SortFunc(list.APIResources, func(a, b metav1.APIResource) int { return cmp.Compare(a.Name, b.Name) })
	return list
}

// storageHash returns the storageVersionHash, which changes with the storage version. Storage
// migration tools watch it.
func storageHash(r *registry.Resource) string {
	if r.Prefix == "" { // Never stored.
		return ""
	}
	stored := r.GroupVersion().WithKind(r.Kind)
	if r.StoreAs != nil {
		if empty, err := r.StoreAs(r.New()); err == nil {
			stored = empty.GetObjectKind().GroupVersionKind()
		}
	}
	sum := sha256.Sum256([]byte(stored.Group + "/" + stored.Version + "/" + stored.Kind))
	return base64.StdEncoding.EncodeToString(sum[:8])
}

// aggregate builds the two aggregated discovery documents: one for the core group and one for all
// others.
func aggregate(groups []*apiGroup) (core, others *apidiscoveryv2.APIGroupDiscoveryList) {
	kind := metav1.TypeMeta{APIVersion: "apidiscovery.k8s.io/v2", Kind: "APIGroupDiscoveryList"}
	core = &apidiscoveryv2.APIGroupDiscoveryList{TypeMeta: kind}
	others = &apidiscoveryv2.APIGroupDiscoveryList{TypeMeta: kind}
	for _, g := range groups {
		about := apidiscoveryv2.APIGroupDiscovery{ObjectMeta: metav1.ObjectMeta{Name: g.name}}
		for _, v := range g.versions {
			freshness := apidiscoveryv2.DiscoveryFreshnessCurrent
			if v.stale {
				freshness = apidiscoveryv2.DiscoveryFreshnessStale
			}
			about.Versions = append(about.Versions, apidiscoveryv2.APIVersionDiscovery{
				Version: v.name, Freshness: freshness, Resources: aggregateResources(v.resources),
			})
		}
		if g.name == "" {
			core.Items = append(core.Items, about)
		} else {
			others.Items = append(others.Items, about)
		}
	}
	return core, others
}

func aggregateResources(resources []*registry.Resource) (list []apidiscoveryv2.APIResourceDiscovery) {
	for _, r := range resources {
		entry := apidiscoveryv2.APIResourceDiscovery{
			Resource: r.Name, SingularResource: r.Singular, Scope: apidiscoveryv2.ScopeCluster, Verbs: verbs(r), ShortNames: r.ShortNames, Categories: r.Categories,
			ResponseKind: &metav1.GroupVersionKind{Group: r.Group, Version: r.Version, Kind: r.Kind},
		}
		if r.Namespaced {
			entry.Scope = apidiscoveryv2.ScopeNamespace
		}
		if r.Kind == "" { // it has only subresources; an empty kind tells clients so
			entry.ResponseKind = &metav1.GroupVersionKind{}
		}
		for _, sub := range subresources(r) {
			entry.Subresources = append(entry.Subresources, apidiscoveryv2.APISubresourceDiscovery{
				Subresource: sub.Name, Verbs: sub.Verbs, ResponseKind: &metav1.GroupVersionKind{Group: sub.Group, Version: sub.Version, Kind: sub.Kind},
			})
		}
		list = append(list, entry)
	}
	slices.SortFunc(list, func(a, b apidiscoveryv2.APIResourceDiscovery) int { return cmp.Compare(a.Resource, b.Resource) })
	return list
}
