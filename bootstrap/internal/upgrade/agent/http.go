package agent

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"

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
