package custom

import apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"

// Settle is the former name of ReconcileStatus.
//
// Deprecated: Use [ReconcileStatus].
func Settle(crd *apiextensionsv1.CustomResourceDefinition, others []*apiextensionsv1.CustomResourceDefinition) {
	ReconcileStatus(crd, others)
}
