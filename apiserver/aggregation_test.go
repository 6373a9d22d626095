package apiserver_test

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/dynamic"
	apiregistrationv1 "k8s.io/kube-aggregator/pkg/apis/apiregistration/v1"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/aggregation"
	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/apiserver/codec"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/internal/pki"
)

// sunshine is an aggregated API server. Its single resource reports the requesting user.
func sunshine(t *testing.T, identity *pki.Authority, serving tls.Certificate) netip.AddrPort {
	t.Helper()
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if name := r.TLS.PeerCertificates[0].Subject.CommonName; name != aggregation.User {
			http.Error(w, "who is "+name+"?", http.StatusUnauthorized)
			return
		}
		var answer any
		switch r.URL.Path {
		case "/apis/weather.example.com/v1":
			answer = metav1.APIResourceList{GroupVersion: "weather.example.com/v1", APIResources: []metav1.APIResource{
				{Name: "forecasts", SingularName: "forecast", Kind: "Forecast", Namespaced: true, Verbs: metav1.Verbs{"get"}, ShortNames: []string{"fc"}},
			}}
		case "/apis/weather.example.com/v1/namespaces/default/forecasts/today":
			answer = map[string]any{
				"apiVersion": "weather.example.com/v1", "kind": "Forecast", "metadata": map[string]any{"name": "today"},
				"user": r.Header.Get("X-Remote-User"), "groups": r.Header.Values("X-Remote-Group"), "authorization": r.Header.Get("Authorization"),
			}
		case "/apis/weather.example.com/v1/forecasts": // a watch on which nothing happens
			w.Header().Set("Content-Type", "application/json")
			w.(http.Flusher).Flush()
			<-r.Context().Done()
			return
		case "/apis/weather.example.com/v1/namespaces/default/forecasts/never":
			<-r.Context().Done()
			return
		case "/apis/weather.example.com/v1/namespaces/default/forecasts/elsewhere":
			http.Redirect(w, r, "today", http.StatusTemporaryRedirect)
			return
		default:
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		json.NewEncoder(w).Encode(answer)
	}))
	server.TLS = &tls.Config{Certificates: []tls.Certificate{serving}, ClientCAs: identity.Pool(), ClientAuth: tls.RequireAndVerifyClientCert}
	server.StartTLS()
	t.Cleanup(server.Close)
	return netip.MustParseAddrPort(server.Listener.Addr().String())
}

func TestOtherServersAnswerForTheirGroups(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ca, err := pki.NewAuthority("test", time.Now())
	must(err)
	certificate := func(s pki.Subject) tls.Certificate {
		pair, err := ca.Issue(s, time.Now())
		must(err)
		c, err := pair.TLS()
		must(err)
		return c
	}
	address := sunshine(t, ca, certificate(pki.Subject{User: "sun", DNSNames: []string{"sun.default.svc"}}))
	metrics := prometheus.NewRegistry()
	s := apitest.Start(t, func(c *apiserver.Config) {
		c.Metrics, c.RequestTimeout = metrics, 10*time.Second
		c.Identity = &aggregation.Identity{Certificate: certificate(pki.Subject{User: aggregation.User}), Authority: ca.Cert, Clients: ca.Cert}
	})

	service := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "sun"}, Spec: corev1.ServiceSpec{Ports: []corev1.ServicePort{{Port: 443}}}}
	_, err = s.CoreV1().Services("default").Create(ctx, service, metav1.CreateOptions{})
	must(err)
	endpoints := &discoveryv1.EndpointSlice{
		ObjectMeta:  metav1.ObjectMeta{Name: "sun", Namespace: "default", Labels: map[string]string{discoveryv1.LabelServiceName: "sun"}},
		AddressType: discoveryv1.AddressTypeIPv4,
		Endpoints:   []discoveryv1.Endpoint{{Addresses: []string{address.Addr().String()}}},
		Ports:       []discoveryv1.EndpointPort{{Name: new(""), Port: new(int32(address.Port()))}},
	}
	rows := registry.All(registry.Options{})
	row := rows[slices.IndexFunc(rows, func(r *registry.Resource) bool { return r.Name == "endpointslices" })]
	value, err := codec.Store(row, endpoints)
	must(err)
	// The API does not allow creating an endpoint with a loopback address.
	_, err = s.KV.Txn(ctx, &kv.TxnRequest{Then: []kv.Op{{Put: &kv.PutRequest{Key: []byte("/registry/endpointslices/default/sun"), Value: value}}}})
	must(err)

	services := dynamic.NewForConfigOrDie(s.Rest).Resource(apiregistrationv1.SchemeGroupVersion.WithResource("apiservices"))
	changes, err := services.Watch(ctx, metav1.ListOptions{})
	must(err)
	defer changes.Stop()
	_, err = services.Create(ctx, unstructuredOf(t, &apiregistrationv1.APIService{
		TypeMeta:   metav1.TypeMeta{APIVersion: "apiregistration.k8s.io/v1", Kind: "APIService"},
		ObjectMeta: metav1.ObjectMeta{Name: "v1.weather.example.com"},
		Spec: apiregistrationv1.APIServiceSpec{
			Group: "weather.example.com", Version: "v1", GroupPriorityMinimum: 100, VersionPriority: 100, CABundle: ca.Cert,
			Service: &apiregistrationv1.ServiceReference{Namespace: "default", Name: "sun"},
		},
	}), metav1.CreateOptions{})
	must(err)
	for e := range changes.ResultChan() {
		text, err := json.Marshal(e.Object)
		must(err)
		if e.Type == watch.Modified && strings.Contains(string(text), `"reason":"Passed"`) {
			break
		}
	}

	forecasts := schema.GroupVersionResource{Group: "weather.example.com", Version: "v1", Resource: "forecasts"}
	forecast, err := dynamic.NewForConfigOrDie(s.Rest).Resource(forecasts).Namespace("default").Get(ctx, "today", metav1.GetOptions{})
	if err != nil || forecast.Object["user"] != "admin" || forecast.Object["authorization"] != "" {
		t.Errorf("the forecast is %v, error %v", forecast, err)
	}
	_, err = dynamic.NewForConfigOrDie(s.Rest).Resource(forecasts).Namespace("default").Get(ctx, "elsewhere", metav1.GetOptions{})
	if err == nil || !strings.Contains(err.Error(), "not forwarded") {
		t.Errorf("a redirection: %v", err)
	}
	hung := httptest.NewRecorder()
	s.Handler().ServeHTTP(hung, asAdmin(httptest.NewRequestWithContext(ctx, http.MethodGet, "/apis/weather.example.com/v1/namespaces/default/forecasts/never", nil)))
	if hung.Code != http.StatusGatewayTimeout || ctx.Err() != nil {
		t.Fatalf("a server that hangs: %d %s, %v", hung.Code, hung.Body, ctx.Err())
	}
	changes.Stop()
	quiet, err := dynamic.NewForConfigOrDie(s.Rest).Resource(forecasts).Watch(ctx, metav1.ListOptions{})
	must(err)
	for seats(t, metrics) > 0 { // those of earlier requests are given back in a moment
		must(ctx.Err())
		time.Sleep(time.Millisecond)
	}
	text, err := s.Discovery().RESTClient().Get().AbsPath("/metrics").DoRaw(ctx)
	if err != nil || !strings.Contains(string(text), `group="weather.example.com",resource=""`) {
		t.Errorf("the metrics know nothing of the other server's requests, error %v", err)
	}
	quiet.Stop()
	for { // discovery follows in a moment
		_, lists, err := s.Discovery().ServerGroupsAndResources()
		if err == nil && slices.ContainsFunc(lists, func(l *metav1.APIResourceList) bool {
			return l.GroupVersion == "weather.example.com/v1" && len(l.APIResources) == 1
		}) {
			break
		}
		must(ctx.Err())
	}
	about, err := s.CoreV1().ConfigMaps("kube-system").Get(ctx, "extension-apiserver-authentication", metav1.GetOptions{})
	if err != nil || about.Data["requestheader-allowed-names"] != `["front-proxy-client"]` {
		t.Errorf("other servers read %v, error %v", about, err)
	}

	must(second(services.Patch(ctx, "v1.weather.example.com", types.MergePatchType, []byte(`{"spec":{"service":{"name":"moon"}}}`), metav1.PatchOptions{})))
	eventually(t, ctx, func() error {
		if _, _, err := s.Discovery().ServerGroupsAndResources(); !discovery.IsGroupDiscoveryFailedError(err) {
			return fmt.Errorf("discovery without the other server: %v", err)
		}
		return nil
	})
}

// seats returns the seats that requests currently occupy.
func seats(t *testing.T, metrics *prometheus.Registry) (sum float64) {
	t.Helper()
	families, err := metrics.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() == "apiserver_flowcontrol_current_executing_requests" {
			for _, m := range f.GetMetric() {
				sum += m.GetGauge().GetValue()
			}
		}
	}
	return sum
}

func unstructuredOf(t *testing.T, obj runtime.Object) *unstructured.Unstructured {
	t.Helper()
	content, err := runtime.DefaultUnstructuredConverter.ToUnstructured(obj)
	if err != nil {
		t.Fatal(err)
	}
	return &unstructured.Unstructured{Object: content}
}
