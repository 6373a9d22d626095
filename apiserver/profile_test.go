package apiserver_test

import (
	"compress/gzip"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/apitest"
)

func TestProfileOutlastsRequestTimeout(t *testing.T) {
	s := apitest.Start(t, func(c *apiserver.Config) { c.Profiling, c.RequestTimeout = true, 700*time.Millisecond })
	url, client := serveTLS(t, true, func(w http.ResponseWriter, r *http.Request) { s.Handler().ServeHTTP(w, asAdmin(r)) })
	response, err := client.Get(url + "/debug/pprof/profile?seconds=1")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	profile, err := gzip.NewReader(response.Body)
	if err == nil {
		_, err = io.Copy(io.Discard, profile)
	}
	if err != nil {
		t.Errorf("the profile is incomplete: %v", err)
	}
}
