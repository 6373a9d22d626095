package admission

import (
	"context"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/xebec-io/xebec/apiserver/authz"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/internal/apis/helmapi"
)

// guardCharts keeps a tenant's wildcard Role from granting HelmCharts and HelmChartConfigs, which
// the masters carry out with an administrator's permissions.
func guardCharts(ctx context.Context, a *Attributes, cluster Cluster) error {
	if a.Resource.Group != helmapi.Group || a.Namespace == metav1.NamespaceSystem || managesCharts(a, cluster) {
		return nil
	}
	on, err := cluster.Get(ctx, schema.GroupResource{Resource: "configmaps"}, metav1.NamespaceSystem, helmapi.Switch)
	if err != nil || on == nil {
		return err
	}
	return forbidden(a, "charts are installed with an administrator's permissions, so this needs the permission to write HelmCharts in kube-system: "+
		"ask an administrator, or use the helm command")
}

// guardReleases protects the objects in which Helm stores the release of a HelmChart. The masters
// run the hooks that they find there.
func guardReleases(_ context.Context, a *Attributes, cluster Cluster) error {
	for _, o := range []registry.Object{a.Object, a.Old} {
		if o != nil && o.GetLabels()[helmapi.OwnerLabel] != "" && !managesCharts(a, cluster) {
			return forbidden(a, "the label %s marks the release of a HelmChart, so this needs the permission to write HelmCharts in kube-system: "+
				"ask an administrator to change the HelmChart", helmapi.OwnerLabel)
		}
	}
	return nil
}

// managesCharts reports whether the user could make a similar change to a HelmChart in kube-system.
func managesCharts(a *Attributes, cluster Cluster) bool {
	verbs := []string{"create", "update", "patch"}
	if a.Operation == Delete {
		verbs = []string{"delete"}
	}
	return a.User == nil || slices.ContainsFunc(verbs, func(verb string) bool {
		ok, _ := cluster.Allowed(authz.Attributes{User: a.User, Verb: verb, Group: helmapi.Group, Resource: helmapi.Charts.Resource, Namespace: metav1.NamespaceSystem})
		return ok
	})
}
