package upgrade

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/bootstrap/internal/upgrade/agent"
	"github.com/xebec-io/xebec/internal/apis/clusterlock"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

// silentServer is a network that drops the requests for one host.
type silentServer string

func (s silentServer) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Host == string(s) {
		<-r.Context().Done()
	}
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader("{}"))}, nil
}

func TestSilentServerDoesNotOutlastTheLock(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		a := &apiServers{client: &http.Client{Transport: silentServer("m1")}, servers: []*url.URL{{Scheme: "https", Host: "m1"}, {Scheme: "https", Host: "m2"}}}
		ctx, cancel := context.WithTimeout(t.Context(), clusterlock.Duration/3)
		defer cancel()
		for _, action := range []agent.Action{agent.Lock, agent.Survey} {
			if _, err := a.post(ctx, "m2", agent.Request{Action: action}); err != nil {
				t.Errorf("%s: %v", action, err)
			}
		}
	})
}
