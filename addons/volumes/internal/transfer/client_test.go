package transfer

import (
	"errors"
	"net/http"
	"net/url"
	"testing"
	"time"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

type hung struct{}

func (hung) RoundTrip(r *http.Request) (*http.Response, error) {
	<-r.Context().Done()
	return nil, r.Context().Err()
}

func TestCallToAHungDriverEnds(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		start := time.Now()
		_, err := (&Client{hung{}, &url.URL{}}).Do(t.Context(), Send, Request{Volume: Volume{Handle: "v@node"}}, nil)
		if !errors.Is(err, ErrUnreachable) || time.Since(start) != probeInterval+probeTimeout {
			t.Errorf("after %s: %v", time.Since(start), err)
		}
	})
}
