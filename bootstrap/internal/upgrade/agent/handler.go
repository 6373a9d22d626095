//go:build linux && !client

package agent

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"strings"

	"github.com/xebec-io/xebec/apiserver/authn"
)

// Handler serves the agent of the host that a master or node with this name and data directory
// belongs to. The caller must authorize requests: they make the host run any program as root.
func Handler(name, dataDir string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if host := r.PathValue("host"); host != name {
			http.Error(w, fmt.Sprintf("the request is for %q, and this host is %q", host, name), http.StatusMisdirectedRequest)
			return
		}
		var request Request
		if err := json.NewDecoder(io.LimitReader(r.Body, MaxMessage)).Decode(&request); err != nil {
			http.Error(w, "read the request: "+err.Error(), http.StatusBadRequest)
			return
		}
		var response Response
		if agent, err := OpenHost(filepath.Dir(dataDir)); err != nil {
			response.Error = err.Error()
		} else {
			response = agent.Call(r.Context(), request)
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(response) // fails only if the caller has gone
	})
}

// OnlyAdministrators guards a route on the API port. No role can grant it, because a wildcard for
// non-resource URLs is not meant to give root on every host.
func OnlyAdministrators(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user := authn.UserFrom(r.Context()); user == nil || !user.Administrator() {
			http.Error(w, "only members of "+authn.Masters+" may do this, and not by impersonation: use the kubeconfig that `xebec kubeconfig` prints", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// OnlyMasters admits only the certificate with which a master calls another host. It rejects the one
// with which the API server proxies to kubelets, so that the permission nodes/proxy does not suffice.
func OnlyMasters(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.TLS != nil && len(r.TLS.VerifiedChains) > 0 {
			subject := r.TLS.VerifiedChains[0][0].Subject
			if strings.HasPrefix(subject.CommonName, MasterPrefix) && slices.Contains(subject.Organization, authn.Masters) {
				next.ServeHTTP(w, r)
				return
			}
		}
		http.Error(w, "only a master may use this route", http.StatusForbidden)
	})
}
