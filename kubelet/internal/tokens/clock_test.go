package tokens

import (
	"strconv"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

func TestTokenFromAClockThatWasAheadIsReplaced(t *testing.T) {
	var cache Cache
	var issuer counter
	for i, ahead := range []time.Duration{5 * time.Hour, 0} {
		bubbletest.Run(t, func(t *testing.T) { // Every bubble starts at the same time.
			time.Sleep(ahead)
			got, err := cache.Token(t.Context(), &issuer, &corev1.Pod{}, &corev1.ServiceAccountTokenProjection{ExpirationSeconds: new(int64(3600))})
			if got != strconv.Itoa(i+1) {
				t.Errorf("call %d: got token %s, %v", i+1, got, err)
			}
		})
	}
}
