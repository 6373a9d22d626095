package registry

import (
	"time"

	certificatesv1 "k8s.io/api/certificates/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/duration"

	"github.com/xebec-io/xebec/api/validation"
	"github.com/xebec-io/xebec/apiserver/authn"
)

// The spec of a CertificateSigningRequest is immutable. Approvers write to the approval
// subresource, and signers to the status; package admission checks their permissions. Package
// controllers/certificate approves and signs for the built-in signers.
func certificateSigningRequests() *Resource {
	spec, status := certificatesv1.CertificateSigningRequestSpec{}.SwaggerDoc(), certificatesv1.CertificateSigningRequestStatus{}.SwaggerDoc()
	return &Resource{
		Group: "certificates.k8s.io", Version: "v1", Kind: "CertificateSigningRequest",
		Name: "certificatesigningrequests", Singular: "certificatesigningrequest", ShortNames: []string{"csr"},
		Prefix:    "certificatesigningrequests",
		New:       func() Object { return &certificatesv1.CertificateSigningRequest{} },
		NewList:   func() runtime.Object { return &certificatesv1.CertificateSigningRequestList{} },
		ValidName: anyName,

		PrepareCreate: mutator(func(r *certificatesv1.CertificateSigningRequest) {
			r.Spec.Username, r.Spec.UID, r.Spec.Groups, r.Spec.Extra = "", "", nil, nil
			r.Status = certificatesv1.CertificateSigningRequestStatus{}
		}),
		Author: func(obj Object, user *authn.User) {
			s := &obj.(*certificatesv1.CertificateSigningRequest).Spec
			s.Username, s.UID, s.Groups = user.Name, user.UID, user.Groups
			for key, values := range user.Extra {
				if s.Extra == nil {
					s.Extra = map[string]certificatesv1.ExtraValue{}
				}
				s.Extra[key] = values
			}
		},
		PrepareUpdate: mutatorWithOld(func(r, old *certificatesv1.CertificateSigningRequest) { r.Spec, r.Status = old.Spec, old.Status }),
		Validate:      typedWithOld(validation.CertificateSigningRequest),

		Status: mutatorWithOld(func(r, old *certificatesv1.CertificateSigningRequest) {
			r.Spec = old.Spec
			keepDecision(r, old, certificatesv1.CertificateApproved)
			keepDecision(r, old, certificatesv1.CertificateDenied)
			defaultConditionTimes(r, old)
		}),
		ValidateStatus: typedWithOld(validation.CertificateSigningRequestStatus),
		Parts: []Part{{
			Name: "approval",
			Prepare: mutatorWithOld(func(r, old *certificatesv1.CertificateSigningRequest) {
				defaultConditionTimes(r, old)
				conditions := r.Status.Conditions
				r.Spec, r.Status = old.Spec, old.Status
				r.Status.Conditions = conditions
			}),
			Validate: typedWithOld(validation.CertificateSigningRequestApproval),
		}},

		Fields: typed(func(r *certificatesv1.CertificateSigningRequest) fields.Set {
			return fields.Set{"spec.signerName": r.Spec.SignerName}
		}),
		Columns: []metav1.TableColumnDefinition{
			nameColumn, ageColumn, column("SignerName", spec["signerName"]), column("Requestor", spec["request"]),
			column("RequestedDuration", spec["expirationSeconds"]), column("Condition", status["conditions"]),
		},
		Cells: cells(func(r *certificatesv1.CertificateSigningRequest, now time.Time) []any {
			lifetime := none
			if s := r.Spec.ExpirationSeconds; s != nil {
				lifetime = duration.HumanDuration(time.Duration(*s) * time.Second)
			}
			return []any{r.Name, age(r.CreationTimestamp.Time, now), or(r.Spec.SignerName, none), r.Spec.Username, lifetime, signingState(r)}
		}),
	}
}

// keepDecision restores the Approved or Denied conditions, so that a signer that sends them back
// does not alter them. If their number has changed, validation reports it.
func keepDecision(r, old *certificatesv1.CertificateSigningRequest, kind certificatesv1.RequestConditionType) {
	of := func(r *certificatesv1.CertificateSigningRequest) (at []int) {
		for i, c := range r.Status.Conditions {
			if c.Type == kind {
				at = append(at, i)
			}
		}
		return at
	}
	is, was := of(r), of(old)
	if len(is) != len(was) {
		return
	}
	for i := range is {
		r.Status.Conditions[is[i]] = old.Status.Conditions[was[i]]
	}
}

// defaultConditionTimes fills in the condition timestamps that the client omitted.
func defaultConditionTimes(r, old *certificatesv1.CertificateSigningRequest) {
	now := metav1.Now()
	for i := range r.Status.Conditions {
		c := &r.Status.Conditions[i]
		if c.LastUpdateTime.IsZero() {
			c.LastUpdateTime = now
		}
		if !c.LastTransitionTime.IsZero() {
			continue
		}
		c.LastTransitionTime = now
		for _, before := range old.Status.Conditions {
			if before.Type == c.Type && before.Status == c.Status && !before.LastTransitionTime.IsZero() {
				c.LastTransitionTime = before.LastTransitionTime
				break
			}
		}
	}
}

func signingState(r *certificatesv1.CertificateSigningRequest) string {
	has := map[certificatesv1.RequestConditionType]bool{}
	for _, c := range r.Status.Conditions {
		has[c.Type] = true
	}
	state := "Pending"
	switch {
	case has[certificatesv1.CertificateDenied]:
		state = "Denied"
	case has[certificatesv1.CertificateApproved]:
		state = "Approved"
	}
	if has[certificatesv1.CertificateFailed] {
		state += ",Failed"
	}
	if len(r.Status.Certificate) > 0 {
		state += ",Issued"
	}
	return state
}
