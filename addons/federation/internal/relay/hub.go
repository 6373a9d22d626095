// Package relay lets the users of a federation's hub read its members, which may be behind NAT.
//
// A member's agent ([RunAgent]) opens a WebSocket through the hub's API server to the relay ([Serve]),
// an aggregated API, and serves HTTP/2 on it. The relay sends its users' requests down that tunnel:
//
//	user -> hub's API server -> relay <- hub's API server <- agent -> member's API server
//
// The relay passes on a request only if it reads, and if the user may do the same on the hub. The
// agent checks the first again. Package relayapi is the client. Each of the hub's masters runs the
// relay, and one that lacks a member's tunnel passes the request to the one that has it.
package relay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"mime"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/coder/websocket"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	coreinformers "k8s.io/client-go/informers/core/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/addons/internal/extension"
	"github.com/xebec-io/xebec/internal/apis/federationapi"
	"github.com/xebec-io/xebec/internal/apis/relayapi"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/kube/informer"
)

const (
	serviceName = "xebec-relay"
	// tunnelLifetime bounds how long a credential works after it was checked. The agent reconnects.
	tunnelLifetime = 30 * time.Minute
)

// tunnelConfig has pings, which find a tunnel that is broken without having been closed, and keep NAT
// mappings. Its window bounds what a master buffers for a user who does not read.
var tunnelConfig = http.HTTP2Config{MaxReceiveBufferPerStream: 256 << 10, SendPingTimeout: 5 * time.Second, PingTimeout: 15 * time.Second}

type relay struct {
	server               *extension.Server
	others               Others
	namespaces, profiles cache.SharedIndexInformer

	mu      sync.Mutex
	tunnels map[string]*tunnel // by member
}

type tunnel struct {
	conn      *http.ClientConn
	namespace types.UID // of the member's on the hub, which tells it from a successor with its name
}

// Serve runs the relay until ctx ends, and closes the listener. others is nil for the only relay.
func Serve(ctx context.Context, config *rest.Config, listener net.Listener, others Others, log *slog.Logger) error {
	defer listener.Close()
	config = rest.CopyConfig(config)
	config.QPS = -1
	client, err := kubernetes.NewForConfig(config)
	if err != nil {
		return err
	}
	federation, err := federationapi.NewClient(config)
	if err != nil {
		return err
	}
	r := &relay{
		server: extension.New(extension.Config{
			Client: client, Namespace: federationapi.Namespace, Name: serviceName,
			APIServices: []string{relayapi.Version + "." + relayapi.Group}, Logger: log,
		}),
		namespaces: coreinformers.NewNamespaceInformer(client, 0, nil), profiles: federation.Profiles().Informer(),
		tunnels: map[string]*tunnel{}, others: others,
	}
	group, ctx := component.WithContext(ctx)
	group.Go(func() error { r.namespaces.RunWithContext(ctx); return nil })
	group.Go(func() error { r.profiles.RunWithContext(ctx); return nil })
	group.Go(func() error {
		if !cache.WaitForCacheSync(ctx.Done(), r.namespaces.HasSynced, r.profiles.HasSynced) {
			return nil
		}
		return r.server.Serve(ctx, listener, r.routes())
	})
	return group.Wait()
}

func (r *relay) routes() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET "+relayapi.Root, extension.Discovery(relayapi.Group+"/"+relayapi.Version,
		metav1.APIResource{Name: "members", SingularName: "member", Kind: "Member", Verbs: []string{"list"}}))
	mux.Handle("GET "+relayapi.Root+"/members", proxied(r.list))
	mux.Handle(relayapi.Root+"/members/{member}/proxy/{path...}", proxied(r.forward))
	mux.Handle("GET "+tunnelPath("{namespace}"), proxied(r.accept))
	return mux
}

// tunnelPath has the subresource "proxy", because API servers set no timeout on that.
func tunnelPath(namespace string) string {
	return relayapi.Root + "/namespaces/" + namespace + "/tunnels/agent/proxy"
}

// proxied is a handler for requests whose path the API server has authorized.
type proxied func(http.ResponseWriter, *http.Request, *extension.User) error

func (p proxied) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	err := forbidden(errors.New("send the request to the API server"))
	if user := extension.UserFrom(request.Context()); user.Proxied {
		err = p(w, request, user)
	}
	if err != nil {
		extension.WriteError(w, err)
	}
}

func forbidden(reason error) error {
	return apierrors.NewForbidden(schema.GroupResource{Group: relayapi.Group, Resource: "members"}, "", reason)
}

// refuseMembers keeps a member's credential from reading about the others. It is authenticated, and
// all authenticated users may use the relay by default.
func refuseMembers(user *extension.User) error {
	if strings.HasPrefix(user.Username, "system:serviceaccount:"+federationapi.MemberNamespace("")) {
		return forbidden(errors.New("a member may not read the others"))
	}
	return nil
}

func (r *relay) namespace(name string) *corev1.Namespace {
	return informer.Get[corev1.Namespace](r.namespaces, "", name)
}

// accept keeps a member's tunnel until it breaks or is replaced.
func (r *relay) accept(w http.ResponseWriter, request *http.Request, _ *extension.User) error {
	namespace := r.namespace(request.PathValue("namespace"))
	member, ok := federationapi.MemberOf(request.PathValue("namespace"))
	if !ok || namespace == nil {
		return forbidden(errors.New("the namespace is not that of a member"))
	}
	socket, err := websocket.Accept(w, request, nil)
	if err != nil {
		return nil // Accept has responded.
	}
	defer socket.CloseNow()
	ctx, cancel := context.WithTimeout(request.Context(), tunnelLifetime)
	defer cancel()
	transport := &http.Transport{
		Protocols: plainHTTP2(), HTTP2: &tunnelConfig, DisableCompression: true,
		DialContext: func(context.Context, string, string) (net.Conn, error) {
			return notifyingConn{websocket.NetConn(ctx, socket, websocket.MessageBinary), cancel}, nil
		},
	}
	conn, err := transport.NewClientConn(ctx, "http", "member:80")
	if err != nil {
		return nil // The agent connects again.
	}
	defer conn.Close()
	t := &tunnel{conn: conn, namespace: namespace.UID}
	r.mu.Lock()
	old := r.tunnels[member]
	r.tunnels[member] = t
	r.mu.Unlock()
	if old != nil {
		old.conn.Close()
	}
	<-ctx.Done()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.tunnels[member] == t {
		delete(r.tunnels, member)
	}
	return nil
}

// tunnelTo returns nil if a member is not connected.
func (r *relay) tunnelTo(member string) *tunnel {
	namespace := r.namespace(federationapi.MemberNamespace(member))
	r.mu.Lock()
	defer r.mu.Unlock()
	if t := r.tunnels[member]; t != nil && namespace != nil && namespace.DeletionTimestamp == nil && t.namespace == namespace.UID {
		return t
	}
	return nil
}

func (r *relay) list(w http.ResponseWriter, request *http.Request, user *extension.User) error {
	if err := refuseMembers(user); err != nil {
		return err
	}
	elsewhere, err := r.readableElsewhere(request)
	if err != nil {
		return err
	}
	list := relayapi.MemberList{TypeMeta: metav1.TypeMeta{APIVersion: relayapi.Group + "/" + relayapi.Version, Kind: "MemberList"}, Items: []relayapi.Member{}}
	for _, p := range informer.List[federationapi.ClusterProfile](r.profiles) {
		m := relayapi.Member{
			ObjectMeta: metav1.ObjectMeta{Name: p.Name, Labels: p.Labels, CreationTimestamp: p.CreationTimestamp},
			Hub:        p.Labels[federationapi.HubLabel] == "true", Healthy: p.Is(federationapi.Connected),
			Readable:   r.tunnelTo(p.Name) != nil || slices.Contains(elsewhere, p.Name),
			Kubernetes: p.Status.Version.Kubernetes,
		}
		m.Nodes, _ = strconv.Atoi(p.Property(federationapi.NodesProperty)) // missing before the first report
		m.ReadyNodes, _ = strconv.Atoi(p.Property(federationapi.ReadyNodesProperty))
		if p.Is(federationapi.Joined) {
			list.Items = append(list.Items, m)
		}
	}
	slices.SortFunc(list.Items, func(a, b relayapi.Member) int { return cmp.Compare(a.Name, b.Name) })
	extension.WriteJSON(w, http.StatusOK, list)
	return nil
}

func (r *relay) forward(w http.ResponseWriter, request *http.Request, user *extension.User) error {
	member := request.PathValue("member")
	target := &url.URL{Scheme: "http", Host: "member", Path: "/" + request.PathValue("path"), RawQuery: request.URL.RawQuery}
	if err := r.authorize(request, user, target); err != nil {
		return err
	}
	transport, err := r.transportTo(member, request)
	if err != nil {
		return err
	}
	proxy := &httputil.ReverseProxy{
		Transport: transport, FlushInterval: -1, ModifyResponse: sanitize, ErrorLog: discard,
		Rewrite: func(p *httputil.ProxyRequest) { rewrite(p, target) },
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			extension.WriteError(w, fmt.Errorf("read the cluster %s: %w", member, err))
		},
	}
	proxy.ServeHTTP(w, request)
	return nil
}

func (r *relay) authorize(request *http.Request, user *extension.User, target *url.URL) error {
	if err := refuseMembers(user); err != nil {
		return err
	}
	if request.Method != http.MethodGet {
		return forbidden(errNotRelayed)
	}
	needed, err := required(target, func(name string) bool {
		n := r.namespace(name)
		return n != nil && n.Labels[federationapi.FederatedLabel] == "true"
	})
	if err != nil {
		return forbidden(err)
	}
	for _, p := range needed {
		if allowed, err := r.server.Allowed(request.Context(), user, p); err != nil {
			return err
		} else if !allowed {
			resource := strings.TrimSuffix(p.Resource+"/"+p.Subresource, "/")
			return forbidden(fmt.Errorf("on the hub, %q may not %s %s in %s", user.Username, p.Verb, resource, cmp.Or(p.Namespace, "all namespaces")))
		}
	}
	return nil
}

// sanitize keeps a member from speaking for the hub, from whose address the response comes.
func sanitize(response *http.Response) error {
	if code := response.StatusCode; code == http.StatusUnauthorized || code/100 == 3 {
		return fmt.Errorf("its API server responds with %d", code)
	}
	kind, _, _ := mime.ParseMediaType(response.Header.Get("Content-Type"))
	if kind != "application/json" && kind != "application/vnd.kubernetes.protobuf" {
		response.Header.Set("Content-Type", "text/plain")
	}
	response.Header, response.Trailer = only(response.Header, "Content-Type", "Content-Encoding", "Retry-After"), nil
	response.Header.Set("X-Content-Type-Options", "nosniff")
	return nil
}
