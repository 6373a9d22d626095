package publish

import (
	"testing"

	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/addons/ingress/internal/translate"
	"github.com/xebec-io/xebec/apiserver/apitest"
)

func TestStaleResultDoesNotUndoAChangeOfTheClass(t *testing.T) {
	p := &publisher{Config: Config{Client: apitest.Start(t)}}
	classes, objects := p.Client.NetworkingV1().IngressClasses(), translate.Objects{}
	for name, controller := range map[string]string{"xebec": translate.Controller, "nginx": "k8s.io/ingress-nginx"} {
		class, err := classes.Create(t.Context(), &networkingv1.IngressClass{
			ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: map[string]string{translate.AlsoServes: "nginx,traefik"}},
			Spec:       networkingv1.IngressClassSpec{Controller: controller},
		}, metav1.CreateOptions{})
		if err != nil {
			t.Fatal(err)
		}
		objects.Set(translate.Key{Kind: translate.IngressClass, Name: name}, class)
	}
	result := translate.New(metav1.NamespaceSystem).Translate(objects)
	publish := func(want string) *networkingv1.IngressClass {
		t.Helper()
		if err := p.yieldClasses(t.Context(), result); err != nil {
			t.Fatal(err)
		}
		own, err := classes.Get(t.Context(), "xebec", metav1.GetOptions{})
		if err != nil || own.Annotations[translate.AlsoServes] != want {
			t.Fatalf("got %v, %v; want %s", own.Annotations, err, want)
		}
		return own
	}
	own := publish("traefik")
	own.Annotations[translate.AlsoServes] = "nginx"
	if _, err := classes.Update(t.Context(), own, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	publish("nginx")
}
