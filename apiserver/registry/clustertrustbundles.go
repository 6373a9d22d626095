package registry

import (
	"time"

	certificatesv1 "k8s.io/api/certificates/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/xebec-io/xebec/api/validation"
)

func clusterTrustBundles() *Resource {
	doc := certificatesv1.ClusterTrustBundleSpec{}.SwaggerDoc()
	return &Resource{
		Group: certificatesv1.GroupName, Version: "v1", Kind: "ClusterTrustBundle",
		Name: "clustertrustbundles", Singular: "clustertrustbundle",
		Prefix:         "clustertrustbundles",
		New:            func() Object { return &certificatesv1.ClusterTrustBundle{} },
		NewList:        func() runtime.Object { return &certificatesv1.ClusterTrustBundleList{} },
		RequireVersion: true,

		ValidName: anyName, // depends on the signer; Validate checks it
		Validate:  typedWithOld(validation.ClusterTrustBundle),

		Fields: typed(func(b *certificatesv1.ClusterTrustBundle) fields.Set {
			return fields.Set{"spec.signerName": b.Spec.SignerName}
		}),
		Columns: []metav1.TableColumnDefinition{nameColumn, column("SignerName", doc["signerName"])},
		Cells: cells(func(b *certificatesv1.ClusterTrustBundle, _ time.Time) []any {
			return []any{b.Name, or(b.Spec.SignerName, none)}
		}),
	}
}
