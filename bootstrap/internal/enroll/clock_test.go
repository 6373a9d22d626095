package enroll

import (
	"context"
	"net/http"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/internal/kube/token"
)

func TestJoinTokenFromTheFutureIsRejected(t *testing.T) {
	c := newCluster(t)
	request := &http.Request{Header: http.Header{"Authorization": {"Bearer " + c.dial(MasterRole).token}}}
	for ahead, want := range map[time.Duration]bool{0: true, 9 * time.Hour: false} {
		user, err := TokenAuthenticator(func(ctx context.Context, name string) (*corev1.Secret, error) {
			s, err := liveSecrets(c)(ctx, name)
			c.must(err)
			s.CreationTimestamp.Time = time.Now().Add(ahead)
			return s, nil
		}, c.dir)(request)
		if (user != nil) != want {
			t.Errorf("%s ahead: got %v, %v", ahead, user, err)
		}
	}
}

func TestRemovalInTheFutureSparesTheNextHost(t *testing.T) {
	const removed, joined = `{"removed": "2099-01-01T00:00:00Z"}`, `{"removed": "2099-01-01T00:00:00Z", "keys": {"kubelet": "a"}}`
	for _, tc := range []struct {
		record            string
		presentNode, want bool
	}{{removed, true, true}, {joined, false, true}, {joined, true, false}} {
		get := func(context.Context, string) (*corev1.Secret, error) {
			return &corev1.Secret{Type: recordType, Data: map[string][]byte{recordField: []byte(tc.record)}}, nil
		}
		alive := func(context.Context, token.Binding) bool { return tc.presentNode }
		if TokenRevoked(t.Context(), get, alive, token.Verified{Binding: token.Binding{Node: &token.Reference{Name: "n", UID: "1"}}, Issued: time.Now()}) != tc.want {
			t.Errorf("wrong for %+v", tc)
		}
	}
}
