package extension

import (
	"encoding/json"
	"errors"
	"net/http"
	"strconv"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/kube/review"
)

// WriteJSON sends v as the response.
func WriteJSON(w http.ResponseWriter, code int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(v) // fails only if the client has gone
}

// WriteError sends err as a Status. An error that is not from package apierrors becomes a 503.
func WriteError(w http.ResponseWriter, err error) {
	failure, ok := errors.AsType[*apierrors.StatusError](err)
	if errors.Is(err, review.ErrTooMany) {
		failure = apierrors.NewTooManyRequests(err.Error(), 1)
	} else if !ok {
		failure = apierrors.NewServiceUnavailable(err.Error())
	}
	status := failure.Status()
	status.TypeMeta = metav1.TypeMeta{APIVersion: "v1", Kind: "Status"}
	if status.Details != nil && status.Details.RetryAfterSeconds > 0 {
		w.Header().Set("Retry-After", strconv.Itoa(int(status.Details.RetryAfterSeconds)))
	}
	WriteJSON(w, int(status.Code), status)
}

// Discovery returns the handler for GET /apis/GROUP/VERSION. The API server reads it to check that
// the add-on is available. List at least one resource: older clients take none for a failure.
func Discovery(groupVersion string, resources ...metav1.APIResource) http.HandlerFunc {
	list := metav1.APIResourceList{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "APIResourceList"}, GroupVersion: groupVersion, APIResources: resources}
	return func(w http.ResponseWriter, _ *http.Request) { WriteJSON(w, http.StatusOK, list) }
}
