package rest

import (
	"context"
	"errors"
	"net/http"
	"strconv"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/audit"
	"github.com/xebec-io/xebec/apiserver/cache"
	"github.com/xebec-io/xebec/apiserver/codec"
)

// statusKind has no group, because a Status is valid in every group.
var statusKind = schema.GroupVersionKind{Version: "v1", Kind: "Status"}

// StatusOf converts an error to a Kubernetes Status. It is the only place that does.
func StatusOf(err error) metav1.Status {
	var (
		known  apierrors.APIStatus
		tooOld *cache.TooOldError
	)
	switch {
	case errors.As(err, &known):
	case errors.As(err, &tooOld):
		known = apierrors.NewResourceExpired(tooOld.Error())
	case errors.Is(err, kv.ErrCompacted):
		known = apierrors.NewResourceExpired("The resourceVersion for the provided list is too old.")
	case errors.Is(err, kv.ErrTooManyRequests):
		known = apierrors.NewTooManyRequests("the store has too many requests waiting, please try again later", 1)
	case errors.Is(err, kv.ErrNoLeader), errors.Is(err, kv.ErrStopped):
		// Nothing was done, so the client can safely retry.
		unavailable := apierrors.NewServiceUnavailable("the store is unavailable: " + err.Error())
		unavailable.ErrStatus.Details = &metav1.StatusDetails{RetryAfterSeconds: 1}
		known = unavailable
	case errors.Is(err, kv.ErrTimeout), errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		known = apierrors.NewTimeoutError("request did not complete within requested timeout - "+err.Error(), 0)
	default:
		known = apierrors.NewInternalError(err)
	}
	s := known.Status()
	s.SetGroupVersionKind(statusKind)
	return s
}

// WriteError responds with the Status of an error.
func WriteError(w http.ResponseWriter, r *http.Request, err error) {
	s := StatusOf(err)
	if s.Details != nil && s.Details.RetryAfterSeconds > 0 {
		w.Header().Set("Retry-After", strconv.Itoa(int(s.Details.RetryAfterSeconds)))
	}
	m, mediaErr := negotiate(r.Header.Get("Accept"), false, false)
	if mediaErr != nil {
		m.format = codec.JSON
	}
	b, err := codec.Encode(&s, statusKind, m.format)
	if err != nil {
		http.Error(w, s.Message, int(s.Code))
		return
	}
	record := audit.From(r.Context())
	record.Status(&s)
	record.Answered(m.format, b)
	w.Header().Set("Content-Type", string(m.format))
	w.Header().Set("Cache-Control", "no-cache, private")
	w.WriteHeader(int(s.Code))
	w.Write(b)
}

func statusError(code int32, reason metav1.StatusReason, message string) error {
	return &apierrors.StatusError{ErrStatus: metav1.Status{Status: metav1.StatusFailure, Code: code, Reason: reason, Message: message}}
}
