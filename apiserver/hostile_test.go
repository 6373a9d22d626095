package apiserver_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	goruntime "runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/codec"
	"github.com/xebec-io/xebec/apiserver/h2"
)

const (
	inDefault = "/api/v1/namespaces/default/"

	asJSON, asYAML, asProtobuf = string(codec.JSON), string(codec.YAML), string(codec.Protobuf)
	jsonPatch, mergePatch      = string(types.JSONPatchType), string(types.MergePatchType)
	strategicPatch, applyPatch = string(types.StrategicMergePatchType), string(types.ApplyYAMLPatchType)
)

func asAdmin(r *http.Request) *http.Request {
	return r.WithContext(authn.WithUser(r.Context(), &authn.User{Name: "admin", Groups: []string{authn.Masters}}))
}

// ask calls the handler. The media type determines the method; without one it is GET.
func ask(s *apitest.Server, path, media, body string) *httptest.ResponseRecorder {
	method := http.MethodPost
	if media == "" {
		method = http.MethodGet
	} else if strings.Contains(media, "patch") {
		method = http.MethodPatch
	}
	r, w := httptest.NewRequest(method, path, strings.NewReader(body)), httptest.NewRecorder()
	r.Header.Set("Content-Type", media)
	s.Handler().ServeHTTP(w, asAdmin(r))
	return w
}

// numbered joins n items, each with its number in place of #.
func numbered(item string, n int) string {
	items := make([]string, n)
	for i := range items {
		items[i] = strings.ReplaceAll(item, "#", strconv.Itoa(i))
	}
	return strings.Join(items, ",")
}

// Expensive bodies are handled with bounded allocation, which is a machine-independent proxy for
// time and memory.
func TestHostileBodies(t *testing.T) {
	const budget = 128 << 20
	s := apitest.Start(t)
	makePod(t, t.Context(), s, "p")
	laughs := "a0: &a0 ha\n"
	for i := range 10 {
		laughs += fmt.Sprintf("a%d: &a%[1]d [%s]\n", i+1, numbered(fmt.Sprint("*a", i), 9))
	}
	echoes := "a: &a " + strings.Repeat("x", 100_000) + "\nb: [" + numbered("*a", 10_000) + "]"
	deep := strings.Repeat(`{"a":`, 9000) + "1" + strings.Repeat("}", 9000)
	sealed := func(spec []byte) string {
		pod := protowire.AppendBytes([]byte{0x12}, spec)
		return string(codec.AppendTail(append(codec.AppendHead(nil, runtime.TypeMeta{APIVersion: "v1", Kind: "Pod"}, len(pod)), pod...)))
	}
	const tiny = `{"apiVersion":"v1","kind":"Pod","spec":{"overhead":{"cpu":"1e-999999999"}}}`
	owners := numbered(`{"apiVersion":"v1","kind":"Pod","name":"a","uid":"#"}`, 3000)
	for _, c := range []struct {
		name, media, body string
		code              int
		says              string
	}{
		{"too many bytes", asJSON, strings.Repeat(" ", 4<<20), 413, "limit is"},
		{"aliases of aliases", asYAML, laughs, 400, "aliases"},
		{"aliases of a long text", asYAML, echoes, 400, "aliases"},
		{"the same applied", applyPatch, echoes, 400, "aliases"},
		{"deep JSON", asJSON, strings.Repeat("[", 1e6), 413, "nested"},
		{"deep YAML", asYAML, strings.Repeat("[", 1e6), 400, "depth"},
		{"a deep patch", mergePatch, deep, 413, "nested"},
		{"a long number", asJSON, `{"spec":{"priority":` + strings.Repeat("9", 1e6) + `}}`, 400, "cannot unmarshal"},
		{"a long quantity", asJSON, `{"spec":{"overhead":{"cpu":` + strings.Repeat("9", 1e6) + `}}}`, 400, "out of range"},
		{"a tiny quantity", asJSON, tiny, 400, "out of range"},
		{"the same merged", strategicPatch, tiny, 400, "out of range"},
		{"the same applied", applyPatch, tiny, 400, "out of range"},
		{"the same added", jsonPatch, `[{"op":"add","path":"/spec/overhead","value":{"cpu":"1e-999999999"}}]`, 400, "out of range"},
		{"a million containers", asJSON, `{"spec":{"containers":[` + numbered("{}", 1e6) + `]}}`, 413, "entries"},
		{"the same in protobuf", asProtobuf, sealed(bytes.Repeat([]byte{0x12, 0}, 1e6)), 413, "entries"},
		{"a huge map", asJSON, `{"metadata":{"labels":{` + numbered(`"#":""`, 250_000) + `}}}`, 413, "entries"},
		{"thousands of mistakes", asJSON, `{"metadata":{"name":"q","labels":{` + numbered(`"#!":""`, 5000) + `}}}`, 422, "is invalid"},
		{"thousands of owners", mergePatch, `{"metadata":{"ownerReferences":[` + owners + `]}}`, 200, ""},
		{"copies of copies", jsonPatch, "[" + numbered(`{"op":"copy","from":"/spec","path":"/spec/#"}`, 20) + "]", 422, ""},
		{"too many operations", jsonPatch, "[" + numbered(`{"op":"remove","path":"/a"}`, 10_001) + "]", 413, "operations"},
		{"a long merge", strategicPatch, `{"spec":{"containers":[` + numbered(`{"name":"c#"}`, 10_000) + `]}}`, 413, "strategic"},
	} {
		path := inDefault + "pods"
		if strings.Contains(c.media, "patch") {
			path += "/p"
		}
		var before, after goruntime.MemStats
		goruntime.ReadMemStats(&before)
		begin := time.Now()
		w := ask(s, path+"?dryRun=All&fieldManager=test", c.media, c.body)
		goruntime.ReadMemStats(&after)
		spent := after.TotalAlloc - before.TotalAlloc
		t.Logf("%s: %d MiB in %v", c.name, spent>>20, time.Since(begin))
		if w.Code != c.code || !strings.Contains(w.Body.String(), c.says) || spent > budget {
			t.Errorf("%s: %d MiB for the answer %d %.300s", c.name, spent>>20, w.Code, w.Body)
		}
	}
}

// A client that stops sending, or never reads, cannot block its handler indefinitely.
func TestSlowClientsAreCut(t *testing.T) {
	s := apitest.Start(t, func(c *apiserver.Config) { c.RequestTimeout = 200 * time.Millisecond })
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for range 16 { // more than the buffers of a connection hold
		large := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{GenerateName: "s-"}, Data: map[string][]byte{"a": make([]byte, 1e6)}}
		if _, err := s.CoreV1().Secrets("default").Create(ctx, large, metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	for _, http2 := range []bool{false, true} {
		for _, method := range []string{http.MethodPost, http.MethodGet} {
			ended, end := context.WithCancel(ctx)
			url, client := serveTLS(t, http2, func(w http.ResponseWriter, r *http.Request) {
				defer end()
				s.Handler().ServeHTTP(w, asAdmin(r))
			})
			r, err := http.NewRequestWithContext(ctx, method, url+inDefault+"secrets", nil)
			if err != nil {
				t.Fatal(err)
			}
			r.Header.Set("Accept-Encoding", "identity")
			if method == http.MethodPost {
				body, silent := io.Pipe()
				r.Body = body
				context.AfterFunc(ended, func() { silent.Close() })
			}
			resp, err := client.Do(r)
			if <-ended.Done(); ctx.Err() != nil {
				t.Errorf("%s, HTTP/2 %v: the handler waits for ever", method, http2)
			}
			if err == nil {
				resp.Body.Close()
			}
		}
	}
}

// serveTLS serves as a master does until the test ends, and returns a client that speaks HTTP/2 or
// HTTP/1.
func serveTLS(t *testing.T, http2 bool, handler http.HandlerFunc) (url string, client *http.Client) {
	lender := httptest.NewUnstartedServer(nil) // of a certificate, and a client that trusts it
	lender.EnableHTTP2 = http2
	lender.StartTLS()
	lender.Close()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: handler, TLSConfig: lender.TLS}
	go h2.ServeTLS(server, l)
	t.Cleanup(func() { server.Close() })
	return "https://" + l.Addr().String(), lender.Client()
}

// Ten thousand idle watches of one user hold no seats and little memory, and all still work.
func TestIdleWatches(t *testing.T) {
	const watches, each = 10_000, 100 << 10
	s := apitest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*patience)
	defer cancel()
	if err := bind(t, ctx, s, "default", "edit", "anna"); err != nil {
		t.Fatal(err)
	}
	anna := as(s, "anna")
	eventually(t, ctx, func() error { return second(anna.CoreV1().ConfigMaps("default").List(ctx, metav1.ListOptions{})) })
	inUse := func() int64 {
		var m goruntime.MemStats
		goruntime.GC()
		goruntime.GC() // what pools hold goes with the second
		goruntime.ReadMemStats(&m)
		return int64(m.HeapAlloc + m.StackInuse)
	}
	before := inUse()
	var streams []io.Reader
	for range watches {
		stream, err := anna.CoreV1().RESTClient().Get().AbsPath(inDefault+"configmaps").Param("watch", "true").Stream(ctx)
		if err != nil {
			t.Fatal(err)
		}
		defer stream.Close()
		streams = append(streams, stream)
	}
	cost := (inUse() - before) / watches
	if t.Logf("a watch takes %d bytes", cost); cost > each {
		t.Errorf("that is more than %d", each)
	}
	makeMap(t, ctx, anna, "m")
	for i, stream := range streams {
		if _, err := io.ReadFull(stream, make([]byte, 1)); err != nil {
			t.Fatalf("watch %d: %v", i, err)
		}
	}
}
