package apiserver

import (
	"net/http"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/xebec-io/xebec/apiserver/audit"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/internal/history"
	"github.com/xebec-io/xebec/apiserver/rest"
)

// audit records requests according to the audit policy, if there is one. The server's requests to
// itself, such as token lookups, are not recorded.
func (s *Server) audit(next http.Handler) http.Handler {
	if s.auditor == nil {
		return next
	}
	observed := s.auditor.Observe(next)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user := authn.UserFrom(r.Context()); r.RemoteAddr == "in-process" && user != nil && user.Name == "system:apiserver" {
			next.ServeHTTP(w, r)
			return
		}
		observed.ServeHTTP(w, r)
	})
}

// auditAuthnFailure audits requests that fail authentication.
func (s *Server) auditAuthnFailure(reject http.Handler) http.Handler {
	if s.auditor == nil {
		return reject
	}
	return s.auditor.ObserveRefusal(reject)
}

// auditAttributes returns the attributes that the audit policy matches.
func auditAttributes(r *http.Request) audit.Request {
	d := audit.Request{Attributes: attributes(r)}
	if path := rest.PathOf(r); path != nil {
		d.Version, d.LongRunning = path.Version, path.Streams(r)
	}
	history.AuditAs(&d.Attributes, r)
	return d
}

// auditDecision adds Kubernetes' annotations for the authorization decision to the audit event.
func auditDecision(r *http.Request, err error) {
	record := audit.From(r.Context())
	switch {
	case err == nil:
		record.Annotate("authorization.k8s.io/decision", "allow")
	case apierrors.IsForbidden(err):
		record.Annotate("authorization.k8s.io/decision", "forbid")
	default:
		record.Annotate("authorization.k8s.io/reason", "internal error")
		return
	}
	record.Annotate("authorization.k8s.io/reason", "")
}
