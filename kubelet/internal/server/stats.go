package server

import (
	"encoding/json"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/xebec-io/xebec/kubelet/internal/stats"
)

// HandleStats adds the routes that report what the node and its pods use.
func HandleStats(mux *http.ServeMux, nodeName string, cache *stats.Cache) {
	handle := func(pattern string, serve func(http.ResponseWriter, *http.Request, *stats.Snapshot), disk bool) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			s, err := cache.Snapshot(r.Context(), disk && r.FormValue("only_cpu_and_memory") != "true")
			if err != nil {
				http.Error(w, "measure the node: "+err.Error(), http.StatusInternalServerError)
				return
			}
			serve(w, r, s)
		})
	}
	for _, pattern := range []string{"GET /stats/summary", "GET /stats/summary/{$}"} {
		handle(pattern, func(w http.ResponseWriter, _ *http.Request, s *stats.Snapshot) { WriteJSON(w, s.Summary(nodeName)) }, true)
	}
	handle("GET /metrics/resource", func(w http.ResponseWriter, r *http.Request, s *stats.Snapshot) {
		serveMetrics(w, r, s.CollectResources)
	}, false)
	handle("GET /metrics/cadvisor", func(w http.ResponseWriter, r *http.Request, s *stats.Snapshot) { serveMetrics(w, r, s.CollectCAdvisor) }, false)
}

// collector is a prometheus.Collector that describes nothing in advance.
type collector func(chan<- prometheus.Metric)

func (collector) Describe(chan<- *prometheus.Desc)      {}
func (c collector) Collect(to chan<- prometheus.Metric) { c(to) }

func serveMetrics(w http.ResponseWriter, r *http.Request, c collector) {
	registry := prometheus.NewRegistry()
	registry.MustRegister(c)
	// One bad series must not hide the others.
	promhttp.HandlerFor(registry, promhttp.HandlerOpts{ErrorHandling: promhttp.ContinueOnError}).ServeHTTP(w, r)
}

// WriteJSON responds with a JSON document.
func WriteJSON(w http.ResponseWriter, document any) {
	w.Header().Set("Content-Type", "application/json")
	// A write error means that the client has disconnected, so it cannot be reported.
	_ = json.NewEncoder(w).Encode(document)
}
