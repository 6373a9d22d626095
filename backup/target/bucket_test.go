package target

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

// The client recognizes Google by the endpoint's name. Every connection goes to the test's server.
func TestUploadToGoogle(t *testing.T) {
	bodies := make(chan string, 1)
	server := httptest.NewTLSServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		bodies <- string(body)
	}))
	defer server.Close()
	dialer := tls.Dialer{Config: server.Client().Transport.(*http.Transport).TLSClientConfig}
	client, err := minio.New("storage.googleapis.com", &minio.Options{
		Secure: true, Region: "auto", Creds: credentials.NewStaticV4("id", "secret", ""),
		Transport: &http.Transport{DialTLSContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return dialer.DialContext(ctx, network, server.Listener.Addr().String())
		}},
	})
	must(t, err)
	for content, size := range map[string]int64{"snapshot": -1, "segment": 7, "": 0} {
		must(t, (&bucket{client: client, name: "backups"}).Put(t.Context(), "a", io.MultiReader(strings.NewReader(content)), size))
		if got := <-bodies; got != content {
			t.Errorf("got %q, want %q", got, content)
		}
	}
}
