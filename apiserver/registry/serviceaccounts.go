package registry

import (
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

func serviceAccounts() *Resource {
	return &Resource{
		Version: "v1", Kind: "ServiceAccount", Name: "serviceaccounts", Singular: "serviceaccount", ShortNames: []string{"sa"}, Namespaced: true,
		Prefix:  "serviceaccounts",
		New:     func() Object { return &corev1.ServiceAccount{} },
		NewList: func() runtime.Object { return &corev1.ServiceAccountList{} },

		PrepareCreate: mutator(nameSecretsOnly),
		PrepareUpdate: mutatorWithOld(func(sa, _ *corev1.ServiceAccount) { nameSecretsOnly(sa) }),
		Actions:       []Action{{Name: "token", Group: "authentication.k8s.io", Version: "v1", Kind: "TokenRequest", Verbs: metav1.Verbs{"create"}}},
		ReturnDeleted: true,

		Columns: []metav1.TableColumnDefinition{nameColumn, ageColumn},
		Cells:   nameAndAge,
	}
}

// nameSecretsOnly drops everything but the name from references to secrets: they are always in the
// account's namespace.
func nameSecretsOnly(sa *corev1.ServiceAccount) {
	for i := range sa.Secrets {
		sa.Secrets[i] = corev1.ObjectReference{Name: sa.Secrets[i].Name}
	}
}
