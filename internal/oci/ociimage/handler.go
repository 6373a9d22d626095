package ociimage

import (
	"encoding/json"
	"io"
	"net/http"
)

// Route is the path of Handler on the kubelet's server.
const Route = "/xebec/v1/images"

// response is the body of a successful import or removal. An error is plain text.
type response struct {
	Images []string `json:"images"`
}

// Handler lists, imports and removes the images of the containerd at socket. It does not
// authenticate or authorize: the server that it is added to must.
func Handler(socket string) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /", jsonHandler(func(r *http.Request) (any, error) { return listStored(r.Context(), socket) }))
	mux.Handle("POST /", jsonHandler(func(r *http.Request) (any, error) {
		names, err := Import(r.Context(), socket, r.Body)
		// A proxy that is still sending would report a broken pipe instead of the response.
		_, _ = io.Copy(io.Discard, r.Body)
		return response{names}, err
	}))
	mux.Handle("DELETE /", jsonHandler(func(r *http.Request) (any, error) {
		names, err := removeStored(r.Context(), socket, r.URL.Query()["name"])
		return response{names}, err
	}))
	return mux
}

type jsonHandler func(*http.Request) (any, error)

func (h jsonHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	result, err := h(r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusUnprocessableEntity)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(result) // fails only if the caller has gone
}
