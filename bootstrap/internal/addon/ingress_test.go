package addon

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/fake"
	gw "sigs.k8s.io/gateway-api/apis/v1"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/internal/testing/calltest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
)

func TestIngressAddon(t *testing.T) {
	k, ctx := apitest.Start(t), t.Context()
	api := k.NetworkingV1().RESTClient()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	unused := func() bool {
		d, err := k.AppsV1().DaemonSets("kube-system").Get(ctx, "xebec-ingress", metav1.GetOptions{})
		must(err)
		return len(d.Spec.Template.Spec.NodeSelector) > 0
	}
	_, err := k.NetworkingV1().IngressClasses().Create(ctx, &networkingv1.IngressClass{
		ObjectMeta: metav1.ObjectMeta{Name: "theirs"},
		Spec:       networkingv1.IngressClassSpec{Controller: "example.com/ingress"},
	}, metav1.CreateOptions{})
	must(err)
	must(Install(ctx, k.Rest, phase.Cluster{}, 0, GatewayAPI, Ingress))
	if class, err := k.NetworkingV1().IngressClasses().Get(ctx, "xebec", metav1.GetOptions{}); err != nil || len(class.Annotations) > 0 {
		t.Errorf("our class is the default beside another controller's: %v, %v", class, err)
	}

	// The class is accepted while no pod runs, and the first Gateway starts the pods.
	starting, cancel := context.WithCancel(ctx)
	ended := make(chan error)
	go func() { ended <- StartIngress(starting, k) }()
	defer func() { cancel(); <-ended }()
	waittest.Retry(t, func(ctx context.Context) error {
		raw, err := api.Get().AbsPath("/apis/gateway.networking.k8s.io/v1/gatewayclasses/xebec").SetHeader("Accept", "application/json").DoRaw(ctx)
		var class gw.GatewayClass
		if err = errors.Join(err, json.Unmarshal(raw, &class)); err == nil && class.Status.Conditions[0].Status != metav1.ConditionTrue {
			err = errors.New("the class is not accepted")
		}
		return err
	})
	if !unused() {
		t.Error("the proxy runs without an Ingress or Gateway")
	}
	apply := func(ctx context.Context, path string, manifest []byte) error {
		return api.Patch(types.ApplyPatchType).AbsPath(path).Param("fieldManager", "kubectl").Body(manifest).Do(ctx).Error()
	}
	waittest.Retry(t, func(ctx context.Context) error {
		return apply(ctx, "/apis/gateway.networking.k8s.io/v1/namespaces/default/gateways/web", []byte(`{apiVersion: gateway.networking.k8s.io/v1, kind: Gateway,
  metadata: {name: web}, spec: {gatewayClassName: xebec, listeners: [{name: http, port: 80, protocol: HTTP}]}}`))
	})
	waittest.Retry(t, func(context.Context) error {
		if unused() {
			return errors.New("the proxy is not started")
		}
		return nil
	})

	// Upstream's CRDs replace ours without a conflict, and a second installation leaves them.
	dir, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "sigs.k8s.io/gateway-api").Output()
	must(err)
	const crds = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/"
	for plural, channel := range map[string]string{"gateways": "standard", "referencegrants": "standard", "tcproutes": "experimental"} {
		manifest, err := os.ReadFile(filepath.Join(strings.TrimSpace(string(dir)), "config/crd", channel, gw.GroupName+"_"+plural+".yaml"))
		must(err)
		must(apply(ctx, crds+plural+"."+gw.GroupName, manifest))
	}
	must(Install(ctx, k.Rest, phase.Cluster{}, 0, GatewayAPI, Ingress))
	raw, err := api.Get().AbsPath(crds+"gateways."+gw.GroupName).SetHeader("Accept", "application/json").DoRaw(ctx)
	if must(err); !strings.Contains(string(raw), "x-kubernetes-validations") {
		t.Error("upstream's CRD was replaced")
	}
}

func TestExampleWaitsForEveryProxy(t *testing.T) {
	example := &networkingv1.Ingress{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "hello"}}
	example.Status.LoadBalancer.Ingress = []networkingv1.IngressLoadBalancerIngress{{IP: "192.0.2.2"}}
	o := &unstructured.Unstructured{Object: map[string]any{"kind": "Ingress", "metadata": map[string]any{"namespace": "default", "name": "hello"}}}
	for proxies, want := range map[int32]bool{1: false, 2: true} {
		proxy := &appsv1.DaemonSet{
			ObjectMeta: metav1.ObjectMeta{Namespace: "kube-system", Name: "xebec-ingress"},
			Status:     appsv1.DaemonSetStatus{DesiredNumberScheduled: 2, NumberReady: proxies},
		}
		if err := ready(t.Context(), fake.NewSimpleClientset(example, proxy), o); (err == nil) != want {
			t.Errorf("with %d of 2 proxies: %v", proxies, err)
		}
	}
}

func TestRefusedStartOfIngressIsAFailure(t *testing.T) {
	refusing := calltest.REST(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) }))
	ctx, cancel := context.WithTimeout(t.Context(), waittest.Limit)
	defer cancel()
	if err := StartIngress(ctx, kubernetes.NewForConfigOrDie(refusing)); !apierrors.IsForbidden(err) {
		t.Errorf("got %v", err)
	}
}
