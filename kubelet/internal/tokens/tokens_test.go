package tokens

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"time"

	authv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

// counter issues the tokens 1, 2 and so on, each valid for an hour.
type counter struct {
	issued int
	down   bool
}

func (c *counter) CreateToken(context.Context, string, *authv1.TokenRequest, metav1.CreateOptions) (*authv1.TokenRequest, error) {
	if c.down {
		return nil, errors.New("down")
	}
	c.issued++
	return &authv1.TokenRequest{Status: authv1.TokenRequestStatus{
		Token: strconv.Itoa(c.issued), ExpirationTimestamp: metav1.NewTime(time.Now().Add(time.Hour)),
	}}, nil
}

func TestExpiredTokenIsNotReturned(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		var cache Cache
		var issuer counter
		for i, step := range []struct {
			after time.Duration
			down  bool
			want  string
		}{
			{0, true, "down"},
			{0, false, "1"},
			{47 * time.Minute, false, "1"},
			{2 * time.Minute, false, "2"},
			{59 * time.Minute, true, "2"},
			{2 * time.Minute, true, "the token has expired and its refresh failed: down"},
			{0, false, "3"},
		} {
			time.Sleep(step.after)
			issuer.down = step.down
			got, err := cache.Token(t.Context(), &issuer, &corev1.Pod{}, &corev1.ServiceAccountTokenProjection{})
			if err != nil {
				got = err.Error()
			}
			if got != step.want {
				t.Errorf("step %d: got %q, want %q", i, got, step.want)
			}
		}
	})
}
