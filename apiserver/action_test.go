package apiserver_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gorilla/websocket"
	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"

	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/kube/token"
	"github.com/xebec-io/xebec/internal/pki"
)

// The output of a container comes from the kubelet of the pod's node, line by line.
func TestLog(t *testing.T) {
	more := make(chan string)
	kubelet := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("previous") {
			http.Redirect(w, r, "/version", http.StatusFound)
			return
		}
		if r.URL.Query().Has("timestamps") {
			http.Error(w, "it is waiting to start", http.StatusBadRequest)
			return
		}
		fmt.Fprintln(w, r.URL)
		http.NewResponseController(w).Flush()
		fmt.Fprintln(w, <-more)
	}))
	defer kubelet.Close()
	s := apitest.Start(t, func(c *apiserver.Config) { c.Kubelet = kubelet.Client().Transport })
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()

	bindToKubelet(t, ctx, s, "p", kubelet)
	log, err := s.CoreV1().Pods("default").GetLogs("p", &corev1.PodLogOptions{Follow: true}).Stream(ctx)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	const want = "/containerLogs/default/p/c?follow=true\n"
	first := make([]byte, len(want))
	if _, err := io.ReadFull(log, first); err != nil || string(first) != want {
		t.Fatalf("the log begins with %q, %v", first, err)
	}
	more <- "more"
	if rest, err := io.ReadAll(log); err != nil || string(rest) != "more\n" {
		t.Errorf("the log goes on with %q, %v", rest, err)
	}

	socket := dial(t, s, "pods/p/log?follow=true")
	if _, line, err := socket.ReadMessage(); err != nil || string(line) != want {
		t.Errorf("over a WebSocket the log begins with %q, %v", line, err)
	}
	close(more)

	if _, err := s.CoreV1().Pods("default").GetLogs("p", &corev1.PodLogOptions{Timestamps: true}).Stream(ctx); fmt.Sprint(err) != "it is waiting to start" {
		t.Errorf("a kubelet's refusal leads to %v", err)
	}
	if text, _ := s.CoreV1().Pods("default").GetLogs("p", &corev1.PodLogOptions{Previous: true}).DoRaw(ctx); !strings.Contains(string(text), "not forwarded") {
		t.Errorf("a kubelet's redirection leads to %q", text)
	}
	if text, err := s.CoreV1().RESTClient().Get().AbsPath("/api/v1/nodes/n/proxy/stats").DoRaw(ctx); err != nil || string(text) != "/stats\n\n" {
		t.Errorf("the node's proxy answers %q, %v", text, err)
	}
}

// bindToKubelet creates a pod on the node "n", whose kubelet is the given server.
func bindToKubelet(t *testing.T, ctx context.Context, s *apitest.Server, pod string, kubelet *httptest.Server) {
	t.Helper()
	address := kubelet.Listener.Addr().(*net.TCPAddr)
	node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n"}}
	node, err := s.CoreV1().Nodes().Create(ctx, node, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	node.Status.Addresses = []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: address.IP.String()}}
	node.Status.DaemonEndpoints.KubeletEndpoint.Port = int32(address.Port)
	if _, err := s.CoreV1().Nodes().UpdateStatus(ctx, node, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	makePod(t, ctx, s, pod)
	binding := &corev1.Binding{ObjectMeta: metav1.ObjectMeta{Name: pod}, Target: corev1.ObjectReference{Name: "n"}}
	if err := s.CoreV1().Pods("default").Bind(ctx, binding, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
}

// Clients offer the same list of subprotocols for every kind of stream. The one that is chosen must
// exist for that kind.
func TestWebSocketProtocolFitsTheStream(t *testing.T) {
	const v4, v5, tunnel = "v4.channel.k8s.io", "v5.channel.k8s.io", "SPDY/3.1+portforward.k8s.io"
	// Like a real kubelet, this one chooses among the protocols of all streams, whatever the path.
	kubelet := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if socket, err := (&websocket.Upgrader{Subprotocols: []string{v5, tunnel, v4}}).Upgrade(w, r, nil); err == nil {
			socket.Close()
		}
	}))
	defer kubelet.Close()
	s := apitest.Start(t, func(c *apiserver.Config) { c.Kubelet = kubelet.Client().Transport })
	bindToKubelet(t, t.Context(), s, "p", kubelet)
	pod := "ws" + strings.TrimPrefix(s.HTTP(t).Host, "http") + "/api/v1/namespaces/default/pods/p/"
	for _, c := range []struct {
		path    string
		offered []string
		want    string
	}{
		{"portforward?ports=80", []string{v5, v4}, v4},
		{"portforward", []string{v5, tunnel}, tunnel},
		{"portforward?ports=80", []string{v5}, "400 Bad Request"},
		{"portforward?ports=80", nil, ""},
		{"exec?command=ls", []string{v5, v4}, v5},
		{"exec?command=ls", []string{tunnel, v4}, v4},
		{"attach", []string{tunnel}, "400 Bad Request"},
	} {
		var got string
		socket, response, err := (&websocket.Dialer{Subprotocols: c.offered}).DialContext(t.Context(), pod+c.path, nil)
		if err == nil {
			got = socket.Subprotocol()
			socket.Close()
		} else if response != nil {
			got = response.Status
		}
		if got != c.want {
			t.Errorf("%s with %q: got %q (%v), want %q", c.path, c.offered, got, err, c.want)
		}
	}
}

// dial opens a WebSocket to a path in the namespace default.
func dial(t *testing.T, s *apitest.Server, path string) *websocket.Conn {
	t.Helper()
	socket, _, err := websocket.DefaultDialer.DialContext(t.Context(), "ws"+strings.TrimPrefix(s.HTTP(t).Host, "http")+"/api/v1/namespaces/default/"+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { socket.Close() })
	socket.SetReadDeadline(time.Now().Add(patience))
	return socket
}

// Over a WebSocket each event is a message, however large it is and however many come at once.
func TestWatchOverWebSocket(t *testing.T) {
	s := apitest.Start(t)
	names := []string{"a", "b", "c"}
	for i, name := range names {
		m := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: name}, Data: map[string]string{"text": strings.Repeat("x", i*100_000)}}
		if _, err := s.CoreV1().ConfigMaps("default").Create(t.Context(), m, metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	socket := dial(t, s, "configmaps?watch=true")
	for _, name := range names {
		var event struct{ Object corev1.ConfigMap }
		if err := socket.ReadJSON(&event); err != nil || event.Object.Name != name {
			t.Fatalf("an event of %q, %v; want %s", event.Object.Name, err, name)
		}
	}
}

func TestEviction(t *testing.T) {
	s := apitest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	makePod(t, ctx, s, "p")
	w, err := s.CoreV1().Pods("default").Watch(ctx, metav1.ListOptions{FieldSelector: "metadata.name=p"})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Stop()
	if err := s.CoreV1().Pods("default").EvictV1(ctx, &policyv1.Eviction{ObjectMeta: metav1.ObjectMeta{Name: "p"}}); err != nil {
		t.Fatal(err)
	}
	for e := range w.ResultChan() {
		if e.Type != watch.Deleted {
			continue
		}
		conditions := e.Object.(*corev1.Pod).Status.Conditions
		if !slices.ContainsFunc(conditions, func(c corev1.PodCondition) bool { return c.Type == corev1.DisruptionTarget }) {
			t.Errorf("an evicted pod does not say why: %+v", conditions)
		}
		return
	}
	t.Error("the pod was not deleted")
}

// newIssuer signs tokens with a new key.
func newIssuer(t *testing.T, url string) *token.Issuer {
	t.Helper()
	ca, err := pki.NewAuthority("test", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	issuer, err := token.NewIssuer(url, ca.Key)
	if err != nil {
		t.Fatal(err)
	}
	return issuer
}

func TestToken(t *testing.T) {
	issuer := newIssuer(t, "https://example")
	s := apitest.Start(t, func(c *apiserver.Config) { c.Tokens = issuer })
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	pod := makePod(t, ctx, s, "p")
	req := &authenticationv1.TokenRequest{Spec: authenticationv1.TokenRequestSpec{
		BoundObjectRef: &authenticationv1.BoundObjectReference{Kind: "Pod", APIVersion: "v1", Name: "p", UID: pod.UID},
	}}
	got, err := s.CoreV1().ServiceAccounts("default").CreateToken(ctx, "default", req, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	binding, err := issuer.Verify(got.Status.Token, time.Now())
	if err != nil || binding.Namespace != "default" || binding.ServiceAccount.Name != "default" || binding.Pod == nil || binding.Pod.UID != string(pod.UID) {
		t.Errorf("the token is for %+v, %v", binding, err)
	}
	if left := time.Until(got.Status.ExpirationTimestamp.Time); left < 50*time.Minute || left > time.Hour {
		t.Errorf("the token lives %v", left)
	}
}

// The endpoints of the Service "kubernetes" are the live masters.
func TestMasters(t *testing.T) {
	one := apitest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	await := func(want ...string) {
		t.Helper()
		w, err := one.DiscoveryV1().EndpointSlices("default").Watch(ctx, metav1.ListOptions{FieldSelector: "metadata.name=kubernetes"})
		if err != nil {
			t.Fatal(err)
		}
		defer w.Stop()
		var got []string
		for e := range w.ResultChan() {
			got = nil
			for _, e := range e.Object.(*discoveryv1.EndpointSlice).Endpoints {
				got = append(got, e.Addresses...)
			}
			if slices.Equal(got, want) {
				return
			}
		}
		t.Fatalf("the service leads to %v, want %v", got, want)
	}
	await("192.0.2.1")
	t.Run("a second master", func(t *testing.T) {
		apitest.Start(t, onStoreOf(one, "192.0.2.2:6443"))
		await("192.0.2.1", "192.0.2.2")
	})
	await("192.0.2.1") // it has left
	service, err := one.CoreV1().Services("default").Get(ctx, "kubernetes", metav1.GetOptions{})
	if err != nil || service.Spec.ClusterIP != "10.96.0.1" {
		t.Errorf("the service has the address %s, %v", service.Spec.ClusterIP, err)
	}
}
