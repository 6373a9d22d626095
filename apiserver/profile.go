package apiserver

import (
	"net/http"
	"net/http/pprof"
)

// addProfiles adds the pprof handlers. Of the default roles, only cluster-admin can access them.
func addProfiles(mux *http.ServeMux) {
	mux.HandleFunc("/debug/pprof/", pprof.Index)
	mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
}
