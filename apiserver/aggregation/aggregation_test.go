package aggregation

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestResponseToACancelledRequestIsRejected(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	r := &http.Response{StatusCode: http.StatusOK, Request: httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil)}
	if err := acceptResponse(r); err != nil {
		t.Errorf("in time: %v", err)
	}
	if cancel(); acceptResponse(r) == nil {
		t.Error("a late 200 is forwarded")
	}
}
