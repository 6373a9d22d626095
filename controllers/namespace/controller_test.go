package namespace

import (
	"net/http"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/metadata"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/controllers/resource"
	"github.com/xebec-io/xebec/internal/testing/calltest"
)

// The namespace is force-finalized and made again while the controller's request is on its way.
func TestLateDeletionSparesTheSuccessor(t *testing.T) {
	k, ctx := apitest.Start(t), t.Context()
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Error(err)
		}
	}
	namespaces, secrets, meta := k.CoreV1().Namespaces(), k.CoreV1().Secrets("team"), metav1.ObjectMeta{Name: "team"}
	create := func() {
		check(namespaces.Create(ctx, &corev1.Namespace{ObjectMeta: meta}, metav1.CreateOptions{}))
		check(secrets.Create(ctx, &corev1.Secret{ObjectMeta: meta}, metav1.CreateOptions{}))
	}
	create()
	check(nil, namespaces.Delete(ctx, "team", metav1.DeleteOptions{}))
	old, err := namespaces.Get(ctx, "team", metav1.GetOptions{})
	check(old, err)
	delayed := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodDelete {
			check(nil, secrets.Delete(ctx, "team", metav1.DeleteOptions{}))
			old.Spec.Finalizers = nil
			check(namespaces.Finalize(ctx, old, metav1.UpdateOptions{}))
			create()
		}
		k.Handler().ServeHTTP(w, r)
	})
	c := &Controller{Config: reconcile.Config{Client: k}, objects: metadata.NewForConfigOrDie(calltest.REST(delayed))}
	served, err := resource.Served(k.Discovery())
	check(served, err)
	if c.deleteContent(ctx, key{old.Name, old.UID}, served); old.Spec.Finalizers != nil {
		t.Error("the controller has deleted nothing")
	}
	check(secrets.Get(ctx, "team", metav1.GetOptions{}))
}
