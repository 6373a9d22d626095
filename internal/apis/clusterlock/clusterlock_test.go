package clusterlock

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

func TestHold(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		k := apitest.Start(t)
		lock := Lock{
			Take:    func(ctx context.Context, holder string) (*Rival, error) { return Take(ctx, k, holder) },
			Release: func(ctx context.Context, holder string) error { return Release(ctx, k, holder) },
		}
		next := func(after time.Duration, want string) {
			t.Helper()
			start := time.Now()
			err := lock.Hold(t.Context(), "xebec remove n1", io.Discard, func(context.Context) error { return nil })
			if took := time.Since(start); !strings.HasPrefix(fmt.Sprint(err), want) || (took-after).Abs() > 2*time.Second {
				t.Errorf("got %v after %s, want %s after %s", err, took, want, after)
			}
		}
		unfinished := errors.New("a master is dead")
		if err := lock.Hold(t.Context(), "xebec rotate ca", io.Discard, func(context.Context) error {
			time.Sleep(2*Duration + time.Second)
			next(renewInterval, "`xebec rotate ca` is running: process ")
			return unfinished
		}); err != unfinished {
			t.Errorf("got %v", err)
		}
		next(0, "<nil>")

		// An upgrade of an earlier release takes the lock over, and is killed.
		err := lock.Hold(t.Context(), "xebec rotate ca", io.Discard, func(ctx context.Context) error {
			_, err := k.CoordinationV1().Leases("kube-system").Patch(ctx, leaseName, types.MergePatchType, []byte(`{"spec":{"holderIdentity":"process 7"}}`), metav1.PatchOptions{})
			if err != nil {
				return err
			}
			<-ctx.Done()
			return ctx.Err()
		})
		if !strings.HasPrefix(fmt.Sprint(err), "`xebec upgrade` has taken over: process 7") {
			t.Errorf("got %v", err)
		}
		next(Duration-renewInterval, "<nil>")
	})
}
