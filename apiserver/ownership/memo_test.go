package ownership

import (
	"fmt"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/apiserver/registry"
)

func TestRenewalsOutlastOtherChanges(t *testing.T) {
	const nodes = 100
	f := New(registry.NewTable(nil))
	f.changes.maxBytes = 1 // every other change clears this memo
	part := Part{GroupVersionKind: coordinationv1.SchemeGroupVersion.WithKind("Lease")}
	for n := range nodes {
		owner := metav1.OwnerReference{APIVersion: "v1", Kind: "Node", Name: "n", UID: types.UID(fmt.Sprint(n))}
		lease := &coordinationv1.Lease{
			ObjectMeta: metav1.ObjectMeta{Name: "n", UID: "1", OwnerReferences: []metav1.OwnerReference{owner}},
			Spec:       coordinationv1.LeaseSpec{RenewTime: new(metav1.NowMicro())},
		}
		f.Update(part, nil, lease, "kubelet")
		renewed, labelled := lease.DeepCopy(), lease.DeepCopy()
		renewed.Spec.RenewTime.Time = lease.Spec.RenewTime.Add(time.Second)
		labelled.Labels = map[string]string{"a": "b"}
		f.Update(part, lease, renewed, "kubelet")
		f.Update(part, lease, labelled, "kubectl")
	}
	if got := len(f.values.seen); got != nodes {
		t.Errorf("%d renewals are memoized, want %d", got, nodes)
	}
}
