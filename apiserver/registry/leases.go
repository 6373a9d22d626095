package registry

import (
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/xebec-io/xebec/api/validation"
)

func leases() *Resource {
	return &Resource{
		Group: "coordination.k8s.io", Version: "v1", Kind: "Lease", Name: "leases", Singular: "lease", Namespaced: true,
		Prefix:         "leases",
		New:            func() Object { return &coordinationv1.Lease{} },
		NewList:        func() runtime.Object { return &coordinationv1.LeaseList{} },
		BareFinalizers: true,
		CreateOnUpdate: true,
		RequireVersion: true, // a blind update could take over a lease that was just renewed

		PrepareCreate: mutator(dropElection),
		PrepareUpdate: mutatorWithOld(func(l, _ *coordinationv1.Lease) { dropElection(l) }),
		Validate:      typedWithOld(validation.Lease),

		Columns: []metav1.TableColumnDefinition{nameColumn, column("Holder", coordinationv1.LeaseSpec{}.SwaggerDoc()["holderIdentity"]), ageColumn},
		Cells: cells(func(l *coordinationv1.Lease, now time.Time) []any {
			holder := ""
			if l.Spec.HolderIdentity != nil {
				holder = *l.Spec.HolderIdentity
			}
			return []any{l.Name, holder, age(l.CreationTimestamp.Time, now)}
		}),
	}
}

// dropElection clears the fields of coordinated leader election, which is off by default in
// Kubernetes 1.37 and not served here.
func dropElection(l *coordinationv1.Lease) {
	l.Spec.Strategy = nil
	l.Spec.PreferredHolder = nil
}
