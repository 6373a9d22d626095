package election

import (
	"context"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

type exited string

func (e exited) Exited(_ context.Context, identity string) bool { return identity == string(e) }

func TestOnlyAnExitedLeaderIsReplacedEarly(t *testing.T) {
	for known, want := range map[exited][2]time.Duration{"old": {0, 5 * time.Second}, "another": {15 * time.Second, 20 * time.Second}} {
		bubbletest.Run(t, func(t *testing.T) {
			api := fake.NewClientset(&coordinationv1.Lease{
				ObjectMeta: metav1.ObjectMeta{Namespace: "kube-system", Name: "test"},
				Spec:       coordinationv1.LeaseSpec{HolderIdentity: new("old"), LeaseDurationSeconds: new(int32(15)), RenewTime: new(metav1.NowMicro())},
			})
			ctx, stop := context.WithCancel(t.Context())
			start := time.Now()
			err := Run(ctx, Config{Client: api, Name: "test", Identity: "new", Candidates: known}, func(context.Context) error {
				if took := time.Since(start); took < want[0] || took > want[1] {
					t.Errorf("with %q known to have exited: leading after %v, want %v", known, took, want)
				}
				stop()
				return nil
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
}
