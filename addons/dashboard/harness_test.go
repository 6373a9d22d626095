package dashboard

import (
	"bytes"
	"context"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gorilla/websocket"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/tools/clientcmd/api"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/addons/dashboard/internal/table"
	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/apiserver/authn"
)

const limit = 2 * time.Minute

// fixture is a real API server behind two ports that act as two masters. It accepts the tokens
// "admin" and "alice".
type fixture struct {
	*testing.T
	api     *apitest.Server
	masters []*httptest.Server
	// intercept, if set, sees each request first, and returns true if it has responded.
	intercept atomic.Pointer[func(http.ResponseWriter, *http.Request) bool]
}

func newFixture(t *testing.T) *fixture {
	t.Parallel()
	f := &fixture{T: t}
	f.api = apitest.Start(t, func(c *apiserver.Config) {
		c.Authenticate = authn.Union(authn.InProcess, func(r *http.Request) (*authn.User, error) {
			switch r.Header.Get("Authorization") {
			case "":
				return nil, nil
			case "Bearer admin":
				return &authn.User{Name: "admin", Groups: []string{authn.Masters}}, nil
			case "Bearer alice":
				return &authn.User{Name: "alice", Groups: []string{"system:authenticated"}}, nil
			}
			return nil, authn.ErrInvalid
		})
	})
	for range 2 {
		master := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if intercept := f.intercept.Load(); intercept == nil || !(*intercept)(w, r) {
				f.api.Handler().ServeHTTP(w, r)
			}
		}))
		master.EnableHTTP2 = true
		master.StartTLS()
		t.Cleanup(func() { kill(master) })
		f.masters = append(f.masters, master)
	}
	return f
}

func kill(s *httptest.Server) {
	_ = s.Config.Close()
	s.Close()
}

func certificateOf(s *httptest.Server) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw})
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

// create creates an object, by default in the namespace "default", and returns its UID.
func (f *fixture) create(manifest string) string {
	f.Helper()
	o := &unstructured.Unstructured{}
	f.must(yaml.Unmarshal([]byte(manifest), o))
	if o.GetNamespace() == "" && o.GetKind() != "Node" {
		o.SetNamespace("default")
	}
	resource, _ := meta.UnsafeGuessKindToResource(o.GroupVersionKind())
	o, err := dynamic.NewForConfigOrDie(f.api.Rest).Resource(resource).Namespace(o.GetNamespace()).Create(f.Context(), o, metav1.CreateOptions{})
	f.must(err)
	return string(o.GetUID())
}

func (f *fixture) kubeconfig(token string) *api.Config {
	config := api.NewConfig()
	for i, m := range f.masters {
		config.Clusters[fmt.Sprint(i)] = &api.Cluster{Server: m.URL, CertificateAuthorityData: certificateOf(m)}
	}
	config.AuthInfos["user"] = &api.AuthInfo{Token: token}
	config.Contexts["test"], config.CurrentContext = &api.Context{Cluster: "0", AuthInfo: "user"}, "test"
	return config
}

// page makes the requests of a browser.
type page struct {
	*fixture
	server       *Server
	host, origin string
	session      string
}

func (f *fixture) serve(c Config) page {
	f.Helper()
	var err error
	c.Listener, err = net.Listen("tcp", "127.0.0.1:0")
	f.must(err)
	c.Logger = slog.New(slog.DiscardHandler)
	server, err := New(c)
	f.must(err)
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() { ended <- server.Run(ctx) }()
	f.Cleanup(func() {
		stop()
		f.must(<-ended)
	})
	host := c.Listener.Addr().String()
	return page{fixture: f, server: server, host: host, origin: "http://" + host}
}

// as runs a local dashboard with a user's kubeconfig, and signs in.
func (f *fixture) as(token string) page {
	f.Helper()
	p := f.serve(Config{Kubeconfig: f.kubeconfig(token)})
	return p.signIn(object{"link": p.newLink()})
}

type object = map[string]any

func (p page) newLink() string {
	_, code, _ := strings.Cut(p.server.NewLink(), "#link=")
	return code
}

func (p page) signIn(credentials object) page {
	p.Helper()
	var response struct{ Session string }
	p.decode(p.want(200, "/api/sign-in", credentials), &response)
	p.session = response.Session
	return p
}

// do sends a POST request if there is a body, and otherwise a GET request.
func (p page) do(path string, body object) (*http.Response, string) {
	p.Helper()
	method, content := http.MethodGet, []byte(nil)
	if body != nil {
		method = http.MethodPost
		content, _ = json.Marshal(body)
	}
	request, err := http.NewRequestWithContext(p.Context(), method, "http://"+p.server.listener.Addr().String()+path, bytes.NewReader(content))
	p.must(err)
	request.Host, request.Header = p.host, http.Header{"Origin": {p.origin}, "Xebec-Session": {p.session}}
	request.Close = true
	response, err := (&http.Transport{}).RoundTrip(request)
	p.must(err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	p.must(err)
	return response, string(text)
}

// want checks a response's status and that it contains some texts, and returns it.
func (p page) want(code int, path string, body object, texts ...string) string {
	p.Helper()
	response, text := p.do(path, body)
	if response.StatusCode != code {
		p.Fatalf("%s: status %d, want %d: %s", path, response.StatusCode, code, text)
	}
	for _, wanted := range texts {
		if !strings.Contains(text, wanted) {
			p.Errorf("%s: the response lacks %q: %s", path, wanted, text)
		}
	}
	return text
}

func (p page) decode(text string, into any) {
	p.Helper()
	p.must(json.Unmarshal([]byte(text), into))
}

func (p page) dial(stream string) (*websocket.Conn, error) {
	dialer := websocket.Dialer{Subprotocols: []string{"xebec", p.session}}
	conn, _, err := dialer.Dial("ws://"+p.server.listener.Addr().String()+"/api/stream/"+stream, http.Header{"Origin": {p.origin}, "Host": {p.host}})
	if err == nil {
		p.Cleanup(func() { _ = conn.Close() })
		err = conn.SetReadDeadline(time.Now().Add(limit))
	}
	return conn, err
}

// list is a stream of rows.
type list struct {
	*fixture
	conn *websocket.Conn
}

type listFrame struct {
	Data  table.Window
	Error struct{ Reason, Message string }
	End   bool
}

func (p page) list(query string, view table.View) list {
	p.Helper()
	conn, err := p.dial("rows?" + query)
	p.must(err)
	p.must(conn.WriteJSON(view))
	return list{p.fixture, conn}
}

// await reads frames until one satisfies ok.
func (l list) await(what string, ok func(listFrame) bool) (last listFrame) {
	l.Helper()
	for {
		var f listFrame
		if err := l.conn.ReadJSON(&f); err != nil {
			l.Fatalf("wait for %s: %v; the last frame was %+v", what, err, last)
		}
		if last = f; ok(f) {
			return f
		}
	}
}

// awaitNames waits for an up-to-date window with exactly these rows.
func (l list) awaitNames(names ...string) listFrame {
	l.Helper()
	return l.await(fmt.Sprint(names), func(f listFrame) bool {
		var got []string
		for _, row := range f.Data.Rows {
			got = append(got, row.Name)
		}
		return !f.Data.Loading && f.Error.Reason == "" && fmt.Sprint(got) == fmt.Sprint(names)
	})
}

func (l list) awaitError(reason string) listFrame {
	l.Helper()
	return l.await(reason, func(f listFrame) bool { return f.Error.Reason == reason })
}
