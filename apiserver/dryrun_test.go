package apiserver_test

import (
	"fmt"
	"testing"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/apitest"
)

// A dry run has no transaction that would detect a stale cache. It must still see what another
// master has just written.
func TestDryRunIsUpToDate(t *testing.T) {
	one := apitest.Start(t)
	other := apitest.Start(t, func(c *apiserver.Config) { c.KV = one.KV })
	for i := range 100 {
		lease := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint("lease-", i)}}
		written, err := one.CoordinationV1().Leases("default").Create(t.Context(), lease, metav1.CreateOptions{})
		if err != nil {
			t.Fatal(err)
		}
		lease.ResourceVersion = written.ResourceVersion
		got, err := other.CoordinationV1().Leases("default").Update(t.Context(), lease, metav1.UpdateOptions{DryRun: []string{metav1.DryRunAll}})
		if err != nil {
			t.Fatal(err)
		}
		if got.UID != written.UID {
			t.Fatalf("%s: the update would create an object that exists", lease.Name)
		}
	}
}
