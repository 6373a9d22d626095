package apiserver_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/gorilla/websocket"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/apitest"
)

// echo is a fake network in which one server listens at every address and echoes the request.
func echo(t *testing.T) http.RoundTripper {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if websocket.IsWebSocketUpgrade(r) {
			if socket, err := new(websocket.Upgrader).Upgrade(w, r, nil); err == nil {
				socket.WriteMessage(websocket.TextMessage, []byte(r.URL.Path))
				socket.Close()
			}
			return
		}
		body, _ := io.ReadAll(r.Body)
		w.WriteHeader(http.StatusTeapot)
		fmt.Fprintf(w, "%s %s %s%s", r.Method, r.URL, body, r.Header.Get("Authorization"))
	}))
	t.Cleanup(server.Close)
	return &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
		if address != "10.0.0.9:8080" {
			return nil, fmt.Errorf("nobody listens at %s", address)
		}
		return (&net.Dialer{}).DialContext(ctx, network, server.Listener.Addr().String())
	}}
}

func TestProxy(t *testing.T) {
	backends := echo(t)
	s := apitest.Start(t, func(c *apiserver.Config) { c.Backends = backends })
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	pod := newPod("web")
	pod.Spec.Containers[0].Ports = []corev1.ContainerPort{{ContainerPort: 8080}}
	made, err := s.CoreV1().Pods("default").Create(ctx, pod, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	setAddress := func(address string) {
		t.Helper()
		made.Status.PodIP, made.Status.PodIPs = address, []corev1.PodIP{{IP: address}}
		if made, err = s.CoreV1().Pods("default").UpdateStatus(ctx, made, metav1.UpdateOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	setAddress("10.0.0.9")
	if _, err := s.CoreV1().Services("default").Create(ctx, &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "shop"}, Spec: corev1.ServiceSpec{Ports: []corev1.ServicePort{{Name: "http", Port: 80}}}}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	slice := &discoveryv1.EndpointSlice{
		ObjectMeta: metav1.ObjectMeta{Name: "shop", Labels: map[string]string{discoveryv1.LabelServiceName: "shop"}}, AddressType: discoveryv1.AddressTypeIPv4,
		Endpoints: []discoveryv1.Endpoint{{Addresses: []string{"10.0.0.9"}, TargetRef: &corev1.ObjectReference{Kind: "Pod", Name: "web"}}},
		Ports:     []discoveryv1.EndpointPort{{Name: new("http"), Port: new(int32(8080))}},
	}
	if _, err := s.DiscoveryV1().EndpointSlices("default").Create(ctx, slice, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.DiscoveryV1().EndpointSlices("default").List(ctx, metav1.ListOptions{}); err != nil { // from here on the server knows it
		t.Fatal(err)
	}

	if _, text, err := dial(t, s, "pods/web/proxy/chat").ReadMessage(); err != nil || string(text) != "/chat" {
		t.Errorf("a WebSocket through the proxy says %q, %v", text, err)
	}

	api := s.HTTP(t).Host + "/api/v1/namespaces/default/"
	ask := func(method, path, body string) (int, string) {
		t.Helper()
		r, err := http.NewRequestWithContext(ctx, method, api+path, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Authorization", "Bearer secret")
		r.Header.Set("Accept", "text/html")
		answer, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer answer.Body.Close()
		text, err := io.ReadAll(answer.Body)
		if err != nil {
			t.Fatal(err)
		}
		return answer.StatusCode, string(text)
	}
	for _, tc := range []struct {
		method, path, body string
		code               int
		want               string
	}{
		{"GET", "pods/web/proxy/a/b?c=d", "", 418, "GET /a/b?c=d "},
		{"GET", "pods/web/proxy", "", 418, "GET / "}, // after a redirection
		{"GET", "pods/web/proxy/a/", "", 418, "GET /a/ "},
		{"POST", "pods/http:web:8080/proxy/x", "body", 418, "POST /x body"},
		{"OPTIONS", "pods/web/proxy/x", "", 418, "OPTIONS /x "},
		{"DELETE", "services/shop:http/proxy/x", "", 418, "DELETE /x "},
		{"GET", "services/shop:80/proxy/x", "", 418, "GET /x "},
		{"GET", "services/shop:81/proxy/x", "", 503, "no service port 81 found"},
		{"GET", "services/none:80/proxy/x", "", 404, `services \"none\" not found`},
		{"GET", "pods/web:1/proxy/x", "", 503, "nobody listens at 10.0.0.9:1"},
		{"GET", "pods/ftp:web:1/proxy/x", "", 400, "invalid pod request"},
	} {
		if code, text := ask(tc.method, tc.path, tc.body); code != tc.code || !strings.Contains(text, tc.want) || strings.Contains(text, "secret") {
			t.Errorf("%s %s: %d %s; want %d %s", tc.method, tc.path, code, text, tc.code, tc.want)
		}
	}
	for _, address := range []string{"127.0.0.1", "169.254.169.254", "::1"} {
		setAddress(address)
		if code, text := ask("GET", "pods/web/proxy/x", ""); code != 400 || !strings.Contains(text, "address not allowed") {
			t.Errorf("a pod that says it is at %s: %d %s", address, code, text)
		}
	}
	slice = &discoveryv1.EndpointSlice{
		ObjectMeta: metav1.ObjectMeta{Name: "named", Labels: map[string]string{discoveryv1.LabelServiceName: "named"}}, AddressType: discoveryv1.AddressTypeFQDN,
		Endpoints: []discoveryv1.Endpoint{{Addresses: []string{"localhost.localdomain"}}}, Ports: []discoveryv1.EndpointPort{{Name: new("http"), Port: new(int32(8080))}},
	}
	if _, err := s.CoreV1().Services("default").Create(ctx, &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "named"}, Spec: corev1.ServiceSpec{Ports: []corev1.ServicePort{{Name: "http", Port: 80}}}}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.DiscoveryV1().EndpointSlices("default").Create(ctx, slice, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.DiscoveryV1().EndpointSlices("default").List(ctx, metav1.ListOptions{}); err != nil {
		t.Fatal(err)
	}
	if code, text := ask("GET", "services/named:http/proxy/x", ""); code != 503 || !strings.Contains(text, "no endpoints") {
		t.Errorf("an endpoint with a name: %d %s", code, text)
	}
	if code, text := ask("GET", "services/shop:http/proxy/x", ""); code != 503 || !strings.Contains(text, "no endpoints") {
		t.Errorf("an address that is not its pod's: %d %s", code, text)
	}

	// Permission to read pods and services does not include permission to proxy to them.
	viewer := as(s, "anna")
	if err := bind(t, ctx, s, "default", "view", "anna"); err != nil {
		t.Fatal(err)
	}
	eventually(t, ctx, func() error {
		_, err := viewer.CoreV1().Pods("default").Get(ctx, "web", metav1.GetOptions{})
		return err
	})
	for _, resource := range []string{"pods", "services"} {
		if err := viewer.CoreV1().RESTClient().Get().Namespace("default").Resource(resource).Name("web").SubResource("proxy").Do(ctx).Error(); !apierrors.IsForbidden(err) {
			t.Errorf("%s/proxy for a viewer: %v", resource, err)
		}
	}
}

func cpu(amount string) corev1.ResourceList {
	return corev1.ResourceList{corev1.ResourceCPU: resource.MustParse(amount)}
}

// The parts of a pod that only their own subresources can change.
func TestPodParts(t *testing.T) {
	s := apitest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	pods := s.CoreV1().Pods("default")
	pod := newPod("web")
	pod.Spec.Containers[0].Resources.Requests = cpu("100m")
	made, err := pods.Create(ctx, pod, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}

	made.Labels = map[string]string{"a": "b"} // is not changed there
	made.Spec.EphemeralContainers = []corev1.EphemeralContainer{{EphemeralContainerCommon: corev1.EphemeralContainerCommon{Name: "look", Image: "tools"}}}
	made, err = pods.UpdateEphemeralContainers(ctx, "web", made, metav1.UpdateOptions{})
	if err != nil || len(made.Spec.EphemeralContainers) != 1 || made.Labels["a"] != "" || made.Generation != 2 {
		t.Fatalf("the pod is %v, error %v", made, err)
	}
	without := made.DeepCopy()
	without.Spec.EphemeralContainers = nil
	if _, err := pods.UpdateEphemeralContainers(ctx, "web", without, metav1.UpdateOptions{}); !apierrors.IsInvalid(err) || !strings.Contains(err.Error(), `existing ephemeral containers "look" may not be removed`) {
		t.Errorf("an ephemeral container less: %v", err)
	}

	made.Spec.Containers[0].Resources.Requests = cpu("200m")
	made.Spec.Containers[0].Image = "other" // is not changed there
	made, err = pods.UpdateResize(ctx, "web", made, metav1.UpdateOptions{})
	if err != nil || made.Spec.Containers[0].Resources.Requests.Cpu().String() != "200m" || made.Spec.Containers[0].Image != pod.Spec.Containers[0].Image {
		t.Fatalf("the pod is %v, error %v", made, err)
	}
	// Neither subresource bypasses the namespace's rules.
	if _, err := s.CoreV1().LimitRanges("default").Create(ctx, &corev1.LimitRange{ObjectMeta: metav1.ObjectMeta{Name: "l"}, Spec: corev1.LimitRangeSpec{Limits: []corev1.LimitRangeItem{{Type: corev1.LimitTypePod, Max: cpu("1")}}}}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.CoreV1().Namespaces().Patch(ctx, "default", types.MergePatchType, []byte(`{"metadata":{"labels":{"pod-security.kubernetes.io/enforce":"baseline"}}}`), metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
	try := metav1.UpdateOptions{DryRun: []string{metav1.DryRunAll}}
	large, strong := made.DeepCopy(), made.DeepCopy()
	large.Spec.Containers[0].Resources.Requests = cpu("2")
	strong.Spec.EphemeralContainers = append(strong.Spec.EphemeralContainers, corev1.EphemeralContainer{EphemeralContainerCommon: corev1.EphemeralContainerCommon{
		Name: "strong", Image: "tools", SecurityContext: &corev1.SecurityContext{Privileged: new(true)},
	}})
	for _, refused := range []func() error{
		func() error { _, err := pods.UpdateResize(ctx, "web", large, try); return err },
		func() error { _, err := pods.UpdateEphemeralContainers(ctx, "web", strong, try); return err },
	} {
		err := refused()
		for ; err == nil && ctx.Err() == nil; err = refused() { // the rule is new
		}
		if !apierrors.IsForbidden(err) {
			t.Errorf("got %v", err)
		}
	}
	less := made.DeepCopy()
	less.Spec.Containers[0].Resources.Requests = nil
	if _, err := pods.UpdateResize(ctx, "web", less, metav1.UpdateOptions{}); !apierrors.IsInvalid(err) || !strings.Contains(err.Error(), "resource requests cannot be removed") {
		t.Errorf("requests that go away: %v", err)
	}
	made.Status.ContainerStatuses = []corev1.ContainerStatus{{Name: "c", State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}}}
	if made, err = pods.UpdateStatus(ctx, made, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	made.Spec.Containers[0].Resources.Requests = cpu("300m")
	if _, err := pods.UpdateResize(ctx, "web", made, metav1.UpdateOptions{}); !apierrors.IsInvalid(err) || !strings.Contains(err.Error(), "Pod running on node without support for resize") {
		t.Errorf("a pod on a node that cannot do it: %v", err)
	}
}
