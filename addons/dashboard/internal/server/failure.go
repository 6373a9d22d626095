package server

import (
	"errors"
	"net/http"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/xebec-io/xebec/addons/dashboard/internal/session"
	"github.com/xebec-io/xebec/addons/dashboard/internal/table"
	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/internal/apis/historyapi"
	"github.com/xebec-io/xebec/internal/apis/logsapi"
	"github.com/xebec-io/xebec/internal/apis/metricsapi"
)

// failure is an error for the browser. The reason selects the state that a page shows: see Reason in
// web/src/api/client.ts.
type failure struct {
	Reason  string `json:"reason"`
	Message string `json:"message"`
	code    int
}

func failureOf(err error) *failure {
	f := &failure{Message: err.Error()}
	var status apierrors.APIStatus
	var query *metricsapi.Error
	switch {
	case errors.Is(err, metricsapi.ErrDisabled), errors.Is(err, logsapi.ErrDisabled), errors.Is(err, clusterapi.ErrUnsupported), errors.Is(err, historyapi.ErrOff):
		f.Reason, f.code = "Disabled", http.StatusNotImplemented
		return f
	case errors.Is(err, metricsapi.ErrUnavailable), errors.Is(err, logsapi.ErrUnavailable):
		f.Reason, f.code = "Down", http.StatusServiceUnavailable
		return f
	case errors.Is(err, session.ErrUnknown):
		f.code = http.StatusUnauthorized
	case errors.Is(err, session.ErrBusy), errors.Is(err, session.ErrFull), errors.Is(err, table.ErrTooMany):
		f.code = http.StatusTooManyRequests
	case errors.As(err, &status) && status.Status().Code >= 400:
		f.code = int(status.Status().Code)
	case errors.As(err, &query):
		f.code = min(query.Code, http.StatusUnprocessableEntity) // A query that timed out has 503.
	default:
		f.code = http.StatusBadGateway
	}
	switch {
	case f.code == http.StatusUnauthorized:
		f.Reason = "SignedOut"
	case f.code == http.StatusForbidden:
		f.Reason = "Forbidden"
	case f.code == http.StatusNotFound:
		f.Reason = "NotFound"
	case f.code <= http.StatusInternalServerError:
		f.Reason = "Rejected"
	default:
		f.Reason = "Unreachable"
	}
	return f
}
