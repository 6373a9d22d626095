package agent

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"strings"

	"github.com/xebec-io/xebec/apiserver/authn"
)

const (
	pathPrefix = "/xebec/v1/upgrade/"
	// Route is the pattern of Handler, on the API port and on the kubelet's.
	Route = http.MethodPost + " " + pathPrefix + "{host}"
	// MaxMessage bounds a request or response. Data is in base64.
	MaxMessage = 2 * ChunkSize
	// MasterPrefix starts the common name with which a master forwards a request.
	MasterPrefix = "system:master:"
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

// Post sends a request for a host to the API server at the URL. It returns an error if another try
// may succeed; a refusal is in the response's Error.
func Post(ctx context.Context, client *http.Client, server *url.URL, host string, r Request) (response Response, err error) {
	body, err := json.Marshal(r)
	if err != nil {
		return response, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, server.JoinPath(pathPrefix, host).String(), bytes.NewReader(body))
	if err != nil {
		return response, err
	}
	request.Header.Set("Content-Type", "application/json")
	reply, err := client.Do(request)
	if err != nil {
		return response, err
	}
	defer reply.Body.Close()
	if body, err = io.ReadAll(io.LimitReader(reply.Body, MaxMessage)); err != nil {
		return response, err
	}
	switch reply.StatusCode {
	case http.StatusOK:
		return response, json.Unmarshal(body, &response)
	case http.StatusNotFound, http.StatusMethodNotAllowed:
		return Response{Error: "it, or the master, runs a version that cannot be upgraded through the API: use `xebec upgrade -f cluster.yaml`"}, nil
	case http.StatusUnauthorized, http.StatusForbidden:
		return Response{Error: "only members of " + authn.Masters + " may upgrade hosts: use the kubeconfig that `xebec kubeconfig` prints"}, nil
	}
	return response, fmt.Errorf("%s: %.300s", reply.Status, bytes.TrimSpace(body))
}
