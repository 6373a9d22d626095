package nodestatus

import (
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

func TestLeaseIsRenewedAfterFailure(t *testing.T) {
	for _, verb := range []string{"create", "update"} {
		bubbletest.Run(t, func(t *testing.T) {
			client := fake.NewSimpleClientset(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1"}})
			var failed atomic.Bool
			client.PrependReactor(verb, "leases", func(clienttesting.Action) (bool, apiruntime.Object, error) {
				return !failed.Swap(true), nil, errors.New("connection refused")
			})
			n := New(Config{Client: client, Name: "n1", Logger: slog.New(slog.DiscardHandler)})
			go n.keepLease(t.Context())

			time.Sleep(time.Minute)
			lease, err := client.CoordinationV1().Leases(corev1.NamespaceNodeLease).Get(t.Context(), "n1", metav1.GetOptions{})
			if err != nil {
				t.Fatalf("after a failed %s: %v", verb, err)
			}
			if age := time.Since(lease.Spec.RenewTime.Time); !failed.Load() || age > leaseRenewal {
				t.Errorf("after a failed %s, the lease was last renewed %s ago", verb, age)
			}
		})
	}
}
