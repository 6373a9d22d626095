package registry

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/xebec-io/xebec/api/defaults"
	"github.com/xebec-io/xebec/api/validation"
)

// A namespace is deleted in two steps. It stays in the phase Terminating until the namespace
// controller has deleted its contents and removed the finalizer "kubernetes" from its spec.
func namespaces() *Resource {
	return &Resource{
		Version: "v1", Kind: "Namespace", Name: "namespaces", Singular: "namespace", ShortNames: []string{"ns"},
		Prefix:  "namespaces",
		New:     func() Object { return &corev1.Namespace{} },
		NewList: func() runtime.Object { return &corev1.NamespaceList{} },
		Verbs:   metav1.Verbs{"create", "delete", "get", "list", "patch", "update", "watch"},

		Default: mutator(defaults.Namespace), DefaultsMetadata: true,
		PrepareCreate: mutator(func(ns *corev1.Namespace) {
			ns.Status = corev1.NamespaceStatus{Phase: corev1.NamespaceActive}
			if !slices.Contains(ns.Spec.Finalizers, corev1.FinalizerKubernetes) {
				ns.Spec.Finalizers = append(ns.Spec.Finalizers, corev1.FinalizerKubernetes)
			}
		}),
		PrepareUpdate: mutatorWithOld(func(ns, old *corev1.Namespace) {
			ns.Spec.Finalizers = old.Spec.Finalizers
			ns.Status = old.Status
		}),
		ValidName: apivalidation.ValidateNamespaceName,
		Validate:  typedWithOld(validation.Namespace),

		Status:         mutatorWithOld(func(ns, old *corev1.Namespace) { ns.Spec = old.Spec }),
		ValidateStatus: typedWithOld(validation.NamespaceStatus),
		Finalize:       mutatorWithOld(func(ns, old *corev1.Namespace) { ns.Status = old.Status }),
		Held:           typed(func(ns *corev1.Namespace) bool { return len(ns.Spec.Finalizers) > 0 }),
		Terminating: mutator(func(ns *corev1.Namespace) {
			ns.Status.Phase, ns.DeletionGracePeriodSeconds = corev1.NamespaceTerminating, nil
		}),
		ReturnDeleted: true,

		Fields: typed(func(ns *corev1.Namespace) fields.Set {
			return fields.Set{"status.phase": string(ns.Status.Phase)}
		}),
		Columns: []metav1.TableColumnDefinition{nameColumn, column("Status", "The status of the namespace"), ageColumn},
		Cells: cells(func(ns *corev1.Namespace, now time.Time) []any {
			return []any{ns.Name, string(ns.Status.Phase), age(ns.CreationTimestamp.Time, now)}
		}),
	}
}
