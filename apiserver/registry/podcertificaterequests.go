package registry

import (
	"time"

	certificatesv1 "k8s.io/api/certificates/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/xebec-io/xebec/api/defaults"
	"github.com/xebec-io/xebec/api/validation"
)

func podCertificateRequests() *Resource {
	doc := certificatesv1.PodCertificateRequestSpec{}.SwaggerDoc()
	return &Resource{
		Group: certificatesv1.GroupName, Version: "v1", Kind: "PodCertificateRequest",
		Name: "podcertificaterequests", Singular: "podcertificaterequest", Namespaced: true,
		Prefix:         "podcertificaterequests",
		New:            func() Object { return &certificatesv1.PodCertificateRequest{} },
		NewList:        func() runtime.Object { return &certificatesv1.PodCertificateRequestList{} },
		RequireVersion: true,

		Default:       mutator(defaults.PodCertificateRequest),
		PrepareCreate: mutator(func(r *certificatesv1.PodCertificateRequest) { r.Status = certificatesv1.PodCertificateRequestStatus{} }),
		PrepareUpdate: mutatorWithOld(func(r, old *certificatesv1.PodCertificateRequest) { r.Status = old.Status }),
		Validate:      typedWithOld(validation.PodCertificateRequest),
		Status: mutatorWithOld(func(o, old *certificatesv1.PodCertificateRequest) {
			metav1.ResetObjectMetaForStatus(o, old)
			o.Spec = old.Spec
		}),
		ValidateStatus: typedWithOld(func(r, old *certificatesv1.PodCertificateRequest) field.ErrorList {
			return validation.PodCertificateRequestStatus(r, old, time.Now())
		}),

		Fields: typed(func(r *certificatesv1.PodCertificateRequest) fields.Set {
			return fields.Set{"spec.signerName": r.Spec.SignerName, "spec.podName": r.Spec.PodName, "spec.nodeName": string(r.Spec.NodeName)}
		}),
		Columns: []metav1.TableColumnDefinition{
			nameColumn, column("PodName", doc["podName"]), column("ServiceAccountName", doc["serviceAccountName"]),
			column("NodeName", doc["nodeName"]), column("SignerName", doc["signerName"]),
			column("State", "Is the request Pending, Issued, Denied, or Failed?"),
			column("UnverifiedUserAnnotations", doc["unverifiedUserAnnotations"]),
		},
		Cells: cells(func(r *certificatesv1.PodCertificateRequest, _ time.Time) []any {
			s, state := &r.Spec, "Pending"
			if len(r.Status.Conditions) > 0 {
				state = r.Status.Conditions[0].Type
			}
			notes := labels.FormatLabels(s.UnverifiedUserAnnotations)
			return []any{r.Name, s.PodName, s.ServiceAccountName, string(s.NodeName), s.SignerName, state, notes}
		}),
	}
}
