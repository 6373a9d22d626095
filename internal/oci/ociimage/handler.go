package ociimage

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"

	"k8s.io/client-go/rest"
)

// Route is the method and path of Handler on the kubelet's server.
const Route = http.MethodPost + " " + routePath

const routePath = "/xebec/v1/images"

// response is the body of a successful import. An error is plain text.
type response struct {
	Images []string `json:"images"`
}

// Handler imports the archive in a request's body into the containerd at socket. It does not
// authenticate or authorize: the server that it is added to must.
func Handler(socket string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		names, err := Import(r.Context(), socket, r.Body)
		// A proxy that is still sending would report a broken pipe instead of the response.
		_, _ = io.Copy(io.Discard, r.Body)
		if err != nil {
			http.Error(w, err.Error(), http.StatusUnprocessableEntity)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(response{names}) // fails only if the caller has gone
	})
}

// upload sends an archive to a node's Handler, through the API server's proxy.
func upload(ctx context.Context, config *rest.Config, node string, archive io.Reader) ([]string, error) {
	// client-go's request builder is not used, because it reads a response of any size.
	client, err := rest.HTTPClientFor(config)
	if err != nil {
		return nil, err
	}
	server, _, err := rest.DefaultServerUrlFor(config)
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, server.JoinPath("api/v1/nodes", node, "proxy", routePath).String(), archive)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/octet-stream")
	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, 1<<20))
	if err != nil {
		return nil, err
	}
	switch resp.StatusCode {
	case http.StatusOK:
		var r response
		err := json.Unmarshal(body, &r)
		return r.Images, err
	case http.StatusNotFound:
		return nil, fmt.Errorf("the node does not accept images (%s): upgrade it, or run the import there with --socket", resp.Status)
	}
	// The API server reports its own errors as a Status object.
	status := struct{ Message string }{strings.TrimSpace(string(body))}
	_ = json.Unmarshal(body, &status)
	return nil, fmt.Errorf("%s (%s)", status.Message, resp.Status)
}
