package target

import (
	"bytes"
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/xebec-io/xebec/backup/target/targettest"
)

func TestDirectory(t *testing.T) {
	testTarget(t, filepath.Join(t.TempDir(), "a", "b"))
}

func TestBucket(t *testing.T) {
	place := targettest.Bucket(t)
	testTarget(t, place)
	testInterruptedListing(t, place)
}

// testTarget checks the contract of backup.Target.
func testTarget(t *testing.T, place string) {
	to, err := Open(place)
	if err != nil {
		t.Fatal(err)
	}
	put := func(name string, content []byte, size int64) {
		t.Helper()
		if err := to.Put(t.Context(), name, bytes.NewReader(content), size); err != nil {
			t.Fatalf("put %s: %v", name, err)
		}
	}
	get := func(name string) []byte {
		t.Helper()
		r, err := to.Open(t.Context(), name)
		if err != nil {
			t.Fatalf("open %s: %v", name, err)
		}
		defer r.Close()
		content, err := io.ReadAll(r)
		if err != nil {
			t.Fatalf("read %s: %v", name, err)
		}
		return content
	}
	list := func() string {
		t.Helper()
		objects, err := to.List(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		var words []string
		for _, o := range objects {
			words = append(words, fmt.Sprint(o.Name, ":", o.Bytes))
		}
		slices.Sort(words)
		return strings.Join(words, " ")
	}

	if got := list(); got != "" {
		t.Errorf("the empty target has %s", got)
	}
	large := bytes.Repeat([]byte("0123456789abcdef"), 20<<16) // more than a part of an upload
	put("x/log/1", []byte("one"), 3)
	put("x/snapshot/2", large, -1)
	put("y/log/1", []byte("old"), 3)
	put("y/log/1", []byte("newer"), 5)
	if got, want := list(), fmt.Sprintf("x/log/1:3 x/snapshot/2:%d y/log/1:5", len(large)); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if got := get("y/log/1"); string(got) != "newer" {
		t.Errorf("a replaced object has %q", got)
	}
	if !bytes.Equal(get("x/snapshot/2"), large) {
		t.Error("the large object is not what was put")
	}
	if _, err := to.Open(t.Context(), "x/log/2"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("open what is not there: %v", err)
	}
	for range 2 {
		if err := to.Remove(t.Context(), "x/log/1"); err != nil {
			t.Errorf("remove: %v", err)
		}
	}
	// A failed upload leaves no object.
	broken := io.MultiReader(strings.NewReader("half"), failing{})
	if err := to.Put(t.Context(), "x/log/3", broken, -1); !errors.Is(err, errBroken) {
		t.Errorf("put what cannot be read: %v", err)
	}
	if got, want := list(), fmt.Sprintf("x/snapshot/2:%d y/log/1:5", len(large)); got != want {
		t.Errorf("in the end %s, want %s", got, want)
	}
}

var errBroken = errors.New("broken")

type failing struct{}

func (failing) Read([]byte) (int, error) { return 0, errBroken }

// Open makes no connection, and the test never uses a target that Open wrongly returns.
func TestOpenRefuses(t *testing.T) {
	t.Chdir(t.TempDir())
	const local = "endpoint=127.0.0.1:1"
	for place, want := range map[string]string{
		"":                                       "no backup target",
		"gs://bucket/store":                      `unsupported scheme "gs"`,
		"file:///mnt/backups":                    `unsupported scheme "file"`,
		"s3:/bucket":                             "expected s3://BUCKET",
		"s3://":                                  "expected s3://BUCKET",
		"s3:///prefix?" + local:                  "expected s3://BUCKET",
		"s3://bucket?endpoint=https://127.0.0.1": "HOST:PORT",
		"s3://bucket?endpiont=127.0.0.1:1":       `unknown option "endpiont"`,
		"s3://bucket?endpoint=":                  `"endpoint" needs exactly one value`,
		"s3://bucket?" + local + "&" + local:     `"endpoint" needs exactly one value`,
		"s3://bucket?" + local + ";region=here":  "semicolon",
		"s3://bucket?" + local + "&insecure=yes": "true or false",
		"s3://bucket/prefix&" + local:            `start with "?"`,
		"s3://bucket/prefix#" + local:            `start with "?"`,
		"s3://key:hunter2/x@bucket?" + local:     "AWS_ACCESS_KEY_ID",
		"s3://bucket?endpoint=k:hunter2@[::1]":   "HOST:PORT",
		"s3://bucket#secret=hunter2":             `start with "?"`,
		"s3://key:hunter2@bucket?" + local:       "AWS_ACCESS_KEY_ID",
	} {
		if _, err := Open(place); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("open %q: got error %v, want one with %q", place, err, want)
		}
	}
	if created, err := os.ReadDir("."); err != nil || len(created) > 0 {
		t.Errorf("the working directory has %v, %v", created, err)
	}
}

// A listing whose context ends between two pages must not look complete.
func testInterruptedListing(t *testing.T, place string) {
	to, err := Open(place)
	if err != nil {
		t.Fatal(err)
	}
	const pageSize = 1000
	for i := range pageSize + 1 {
		if err := to.Put(t.Context(), fmt.Sprint("many/", i), strings.NewReader(""), 0); err != nil {
			t.Fatal(err)
		}
	}
	if all, err := to.List(t.Context()); err != nil || len(all) <= pageSize {
		t.Fatalf("listed %d objects, %v", len(all), err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	afterFirstPage := &httptrace.ClientTrace{PutIdleConn: func(error) { cancel() }}
	if some, err := to.List(httptrace.WithClientTrace(ctx, afterFirstPage)); !errors.Is(err, context.Canceled) {
		t.Errorf("listed %d objects with error %v", len(some), err)
	}
}

func TestBucketFromEnvironment(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
		io.WriteString(w, r.Method+" "+r.URL.Path)
	}))
	defer server.Close()
	bundle := filepath.Join(t.TempDir(), "ca.pem")
	must(t, os.WriteFile(bundle, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	for name, value := range map[string]string{
		"AWS_ENDPOINT_URL_S3": server.URL, "AWS_CA_BUNDLE": bundle, "AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret",
	} {
		t.Setenv(name, value)
	}
	to, err := Open("s3://bucket?region=here")
	must(t, err)
	if host := to.(*bucket).client.EndpointURL().String(); host != server.URL {
		t.Fatalf("the endpoint is %s", host)
	}
	object, err := to.Open(t.Context(), "a")
	must(t, err)
	defer object.Close()
	if got, err := io.ReadAll(object); string(got) != "GET /bucket/a" {
		t.Errorf("read %q, %v", got, err)
	}
	for _, name := range []string{"AWS_CA_BUNDLE", "AWS_ENDPOINT_URL_S3"} {
		t.Setenv(name, "nonsense")
		if _, err := Open("s3://bucket"); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("with a wrong %s: %v", name, err)
		}
	}
}
