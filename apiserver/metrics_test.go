package apiserver_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	admissionv1 "k8s.io/api/admission/v1"
	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/aggregation"
	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/apiserver/authn"
)

// A user without permissions must not be able to fill the server's memory with time series.
func TestMadeUpNamesAreNoLabels(t *testing.T) {
	s := apitest.Start(t)
	for _, path := range []string{"/api/v1/madeup", "/api/v1/watch/madeup", "/apis/madeup/v1/pods", "/api/v1/nodes/n/madeup", "/api/v1/\xff", "/api/v1/nodes"} {
		if err := as(s, "nobody").Discovery().RESTClient().Get().AbsPath(path).Do(t.Context()).Error(); !apierrors.IsForbidden(err) {
			t.Errorf("%q: %v", path, err)
		}
	}
	text, err := s.Discovery().RESTClient().Get().AbsPath("/metrics").DoRaw(t.Context())
	if err != nil || strings.Contains(string(text), "madeup") || !strings.Contains(string(text), "apiserver_current_inflight_requests") {
		t.Errorf("%v\n%s", err, text)
	}
}

// metric returns the value of the first time series that starts with prefix.
func metric(t *testing.T, s *apitest.Server, prefix string) (float64, error) {
	text, err := s.Discovery().RESTClient().Get().AbsPath("/metrics").DoRaw(t.Context())
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(line, prefix) {
			return strconv.ParseFloat(strings.TrimSpace(line[strings.LastIndexByte(line, ' '):]), 64)
		}
	}
	return 0, fmt.Errorf("no time series starts with %s", prefix)
}

// These are the metrics from which kubernetes-mixin computes its alerts for the API server.
func TestMetricsForAlerts(t *testing.T) {
	certificate := &x509.Certificate{Subject: pkix.Name{CommonName: "anna"}, NotAfter: time.Now().Add(90 * time.Minute)}
	s := apitest.Start(t, func(c *apiserver.Config) {
		c.Authenticate = authn.Union(authn.InProcess, authn.Certificate)
		c.Identity = &aggregation.Identity{Certificate: tls.Certificate{Leaf: certificate}}
	})
	r := httptest.NewRequest(http.MethodGet, "/version", nil)
	r.TLS = &tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{certificate}}}
	s.Handler().ServeHTTP(httptest.NewRecorder(), r)
	api := s.Discovery().RESTClient()
	const absent = `{"metadata":{"name":"v1.absent.example.com"},"spec":{"group":"absent.example.com","version":"v1",
		"groupPriorityMinimum":1,"versionPriority":1,"service":{"namespace":"default","name":"absent"}}}`
	if err := api.Post().AbsPath("/apis/apiregistration.k8s.io/v1/apiservices").Body([]byte(absent)).Do(t.Context()).Error(); err != nil {
		t.Fatal(err)
	}
	err := api.Get().AbsPath("/api/v1/nodes").Param("resourceVersion", "999999").Param("timeout", "1ms").MaxRetries(0).Do(t.Context()).Error()
	if !apierrors.IsTimeout(err) {
		t.Fatalf("a list from the future: %v", err)
	}
	for prefix, want := range map[string]float64{
		`kubernetes_build_info{`: 1,
		`apiserver_request_total{code="201",component="apiserver",group="apiregistration.k8s.io"`:           1,
		`apiserver_request_sli_duration_seconds_count{component="apiserver",group="apiregistration.k8s.io"`: 1,
		`apiserver_request_terminations_total{code="504"`:                                                   1,
		`apiserver_client_certificate_expiration_seconds_bucket{le="3600"}`:                                 0,
		`apiserver_client_certificate_expiration_seconds_bucket{le="7200"}`:                                 1,
		`aggregator_unavailable_apiservice{name="v1.absent.example.com"}`:                                   1,
		`aggregator_unavailable_apiservice_total{name="v1.absent.example.com",reason="ServiceNotFound"}`:    1,
	} {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		eventually(t, ctx, func() error {
			got, err := metric(t, s, prefix)
			if err == nil && got != want {
				err = fmt.Errorf("%s is %v, want %v", prefix, got, want)
			}
			return err
		})
	}
}

func TestSLIExcludesWebhooks(t *testing.T) {
	const delay = 50 * time.Millisecond
	s := apitest.Start(t)
	slow := &admissionregistrationv1.ValidatingWebhookConfiguration{
		ObjectMeta: metav1.ObjectMeta{Name: "slow"},
		Webhooks: []admissionregistrationv1.ValidatingWebhook{{
			Name: "slow.example.com", SideEffects: new(admissionregistrationv1.SideEffectClassNone), AdmissionReviewVersions: []string{"v1"},
			Rules: configMapRules(admissionregistrationv1.Create), TimeoutSeconds: new(int32(30)),
			ClientConfig: hook(t, func(*admissionv1.AdmissionRequest) *admissionv1.AdmissionResponse {
				time.Sleep(delay) // the latency under test
				return &admissionv1.AdmissionResponse{Allowed: true}
			}),
		}},
	}
	_, err := s.AdmissionregistrationV1().ValidatingWebhookConfigurations().Create(t.Context(), slow, metav1.CreateOptions{})
	if err := errors.Join(err, s.Ready(t.Context())); err != nil { // now the cache has the webhook
		t.Fatal(err)
	}
	if _, err := s.CoreV1().ConfigMaps("default").Create(t.Context(), &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "m"}}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	eventually(t, ctx, func() error { // a request is observed after its response
		const series = `_seconds_sum{component="apiserver",group="",resource="configmaps"`
		total, totalErr := metric(t, s, "apiserver_request_duration"+series)
		sli, sliErr := metric(t, s, "apiserver_request_sli_duration"+series)
		if sli <= 0 || total-sli < delay.Seconds() {
			return fmt.Errorf("%v s in total, %v s in the SLI: %v", total, sli, errors.Join(totalErr, sliErr))
		}
		return nil
	})
}
