package objects

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver/apitest"
)

func TestViewsShareAWatch(t *testing.T) {
	server := apitest.Start(t)
	cache, changed := New(server), make(chan struct{}, 10)
	first, second := cache.View(func() {}), cache.View(func() { changed <- struct{}{} })
	get := func(v *View) error {
		_, err := Get[corev1.ConfigMap](t.Context(), v, ConfigMaps, "default", "c")
		return err
	}
	for _, v := range []*View{first, second} {
		if err := get(v); !apierrors.IsNotFound(err) || err.Error() != `configmap "c" not found` {
			t.Fatalf("before the object exists: %v", err)
		}
	}
	if len(cache.entries) != 1 {
		t.Errorf("%d watches, want 1", len(cache.entries))
	}

	first.Close()
	api := server.CoreV1().ConfigMaps("default")
	if _, err := api.Create(t.Context(), &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "c"}}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	for get(second) != nil {
		<-changed
	}
	if err := api.Delete(t.Context(), "c", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	for get(second) == nil {
		<-changed
	}

	second.Close()
	if err := get(second); err == nil || len(cache.entries) != 0 {
		t.Errorf("after Close: %v, and %d watches", err, len(cache.entries))
	}
}

// An optional object must not count as missing just because it could not be read.
func TestFailedListIsNotNotFound(t *testing.T) {
	view := New(apitest.Start(t)).View(func() {})
	defer view.Close()
	_, err := List[corev1.Secret](t.Context(), view, Query{Resource: Secrets, Namespace: "default", Fields: "no.such=field"})
	if err == nil || apierrors.IsNotFound(err) {
		t.Errorf("got %v, want the API server's error", err)
	}
}
