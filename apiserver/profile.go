package apiserver

import (
	"net/http"
	"net/http/pprof"
)

// addProfiles adds Go's profiles. No default role but cluster-admin allows their paths.
func addProfiles(mux *http.ServeMux) {
	mux.HandleFunc("/debug/pprof/", pprof.Index)
	mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
}
