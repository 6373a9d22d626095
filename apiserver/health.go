package apiserver

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"

	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// addHealth adds the non-resource endpoints /, /version, /metrics, /healthz, /livez and /readyz.
func (s *Server) addHealth(mux *http.ServeMux) {
	version := func(w http.ResponseWriter, _ *http.Request) { writeIndented(w, s.config.Version) }
	mux.HandleFunc("/version", version)
	mux.HandleFunc("/version/{$}", version) // used by clients generated from OpenAPI
	mux.HandleFunc("/{$}", s.listPaths)
	mux.Handle("/metrics", promhttp.HandlerFor(s.config.Metrics, promhttp.HandlerOpts{}))

	alive := func(*http.Request) error { return nil } // any response proves liveness
	ready := func(r *http.Request) error { return s.Ready(r.Context()) }
	mux.Handle("/livez", health("livez", "ping", alive))
	mux.Handle("/healthz", health("healthz", "store", ready))
	mux.Handle("/readyz", health("readyz", "store", ready))
	// Serve the individual checks too, as kube-apiserver does.
	for _, name := range []string{"livez", "healthz", "readyz"} {
		mux.Handle("/"+name+"/ping", health(name, "ping", alive))
		mux.Handle("/"+name+"/etcd", health(name, "etcd", ready))
	}
}

// listPaths serves the index of paths at /.
func (s *Server) listPaths(w http.ResponseWriter, _ *http.Request) {
	paths := []string{"/api", "/api/v1", "/apis", "/healthz", "/livez", "/metrics", "/openapi/v2", "/openapi/v3", "/readyz", "/version"}
	for _, r := range s.table.View().Rows {
		if r.Group != "" {
			paths = append(paths, "/apis/"+r.Group, "/apis/"+r.Group+"/"+r.Version)
		}
	}
	slices.Sort(paths)
	writeIndented(w, map[string][]string{"paths": slices.Compact(paths)})
}

func writeIndented(w http.ResponseWriter, document any) {
	w.Header().Set("Content-Type", "application/json")
	encoder := json.NewEncoder(w)
	encoder.SetIndent("", "  ")
	encoder.Encode(document)
}

// health responds with "ok", or with 500 and the error. ?verbose lists the check, as in Kubernetes.
func health(name, check string, do func(*http.Request) error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		if err := do(r); err != nil {
			w.WriteHeader(http.StatusInternalServerError)
			fmt.Fprintf(w, "[-]%s failed: %v\n%s check failed\n", check, err, name)
			return
		}
		if r.URL.Query().Has("verbose") {
			fmt.Fprintf(w, "[+]%s ok\n%s check passed\n", check, name)
			return
		}
		fmt.Fprint(w, "ok")
	})
}
