package authz

import "net/http"

// Forget is the former name of StripImpersonationHeaders.
//
// Deprecated: Use [StripImpersonationHeaders].
func Forget(h http.Header) { StripImpersonationHeaders(h) }
