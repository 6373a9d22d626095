package apiserver_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/storage/storagetest"
	"github.com/xebec-io/xebec/etcd/etcdtest"
)

// limit makes a quota and waits until it has been counted.
func limit(t *testing.T, ctx context.Context, s *apitest.Server, hard corev1.ResourceList) {
	t.Helper()
	quotas := s.CoreV1().ResourceQuotas("default")
	w, err := quotas.Watch(ctx, metav1.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Stop()
	if _, err := quotas.Create(ctx, &corev1.ResourceQuota{ObjectMeta: metav1.ObjectMeta{Name: "q"}, Spec: corev1.ResourceQuotaSpec{Hard: hard}}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	for e := range w.ResultChan() {
		if q, ok := e.Object.(*corev1.ResourceQuota); ok && len(q.Status.Used) == len(hard) {
			return
		}
	}
	t.Fatal("the quota was not counted")
}

func used(t *testing.T, ctx context.Context, s *apitest.Server) string {
	t.Helper()
	q, err := s.CoreV1().ResourceQuotas("default").Get(ctx, "q", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	var list []string
	for _, name := range []corev1.ResourceName{"pods", "requests.cpu", "configmaps", "count/deployments.apps"} {
		if n, ok := q.Status.Used[name]; ok {
			list = append(list, string(name)+"="+n.String())
		}
	}
	return strings.Join(list, " ")
}

func cpuPod(name, cpu string) *corev1.Pod {
	p := newPod(name)
	p.Spec.Containers[0].Resources.Requests = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse(cpu)}
	return p
}

func TestQuota(t *testing.T) {
	s := apitest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	pods := s.CoreV1().Pods("default")
	if _, err := pods.Create(ctx, cpuPod("old", "100m"), metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	limit(t, ctx, s, corev1.ResourceList{"pods": resource.MustParse("3"), "requests.cpu": resource.MustParse("1")})
	if got := used(t, ctx, s); got != "pods=1 requests.cpu=100m" {
		t.Errorf("the first count is %s", got)
	}
	if _, err := pods.Create(ctx, cpuPod("new", "600m"), metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	_, err := pods.Create(ctx, cpuPod("large", "301m"), metav1.CreateOptions{})
	if want := `pods "large" is forbidden: exceeded quota: q, requested: requests.cpu=301m, used: requests.cpu=700m, limited: requests.cpu=1`; !apierrors.IsForbidden(err) || err.Error() != want {
		t.Errorf("beyond the quota: %v, want %s", err, want)
	}
	_, err = pods.Create(ctx, newPod("silent"), metav1.CreateOptions{})
	if want := `failed quota: q: must specify requests.cpu for: c`; !apierrors.IsForbidden(err) || !strings.Contains(err.Error(), want) {
		t.Errorf("a pod that does not say what it needs: %v, want %s", err, want)
	}

	// Terminated and deleted objects consume no quota.
	p, err := pods.Get(ctx, "new", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	p.Status.Phase = corev1.PodSucceeded
	if _, err := pods.UpdateStatus(ctx, p, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	if got := used(t, ctx, s); got != "pods=1 requests.cpu=100m" {
		t.Errorf("after a pod has ended: %s", got)
	}
	for _, name := range []string{"new", "old"} {
		if err := pods.Delete(ctx, name, metav1.DeleteOptions{GracePeriodSeconds: new(int64(0))}); err != nil {
			t.Fatal(err)
		}
	}
	if got := used(t, ctx, s); got != "pods=0 requests.cpu=0" {
		t.Errorf("after all pods are gone: %s", got)
	}
}

// Concurrent creations through three masters succeed exactly as often as the quota allows.
func TestQuotaOnThreeMasters(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var masters []*apitest.Server
	for _, m := range etcdtest.Start(t, 3, nil) {
		masters = append(masters, apitest.Start(t, func(c *apiserver.Config) { c.KV = m }))
	}
	const allowed, tries = 20, 60
	limit(t, ctx, masters[0], corev1.ResourceList{"configmaps": resource.MustParse(fmt.Sprint(allowed))})
	var all sync.WaitGroup
	var created atomic.Int32
	for i := range tries {
		all.Go(func() {
			m := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint("m", i)}}
			_, err := masters[i%3].CoreV1().ConfigMaps("default").Create(ctx, m, metav1.CreateOptions{})
			switch {
			case err == nil:
				created.Add(1)
			case !apierrors.IsForbidden(err):
				t.Errorf("create: %v", err)
			}
		})
	}
	all.Wait()
	list, err := masters[1].CoreV1().ConfigMaps("default").List(ctx, metav1.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if len(list.Items) != allowed || created.Load() != allowed || used(t, ctx, masters[2]) != fmt.Sprint("configmaps=", allowed) {
		t.Errorf("there are %d objects, %d creations succeeded, the quota has %s; %d are allowed", len(list.Items), created.Load(), used(t, ctx, masters[2]), allowed)
	}
}

func TestDeletionIsChargedToAQuotaThatIsNotCachedYet(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	first := apitest.Start(t)
	store := &laggingStore{KV: first.KV}
	store.afterTxn = func(bool) { store.resume() }
	second := apitest.Start(t, func(c *apiserver.Config) { c.KV = store })
	makeMap(t, ctx, first, "m")
	if err := second.Ready(ctx); err != nil { // now it has the config map
		t.Fatal(err)
	}
	store.pause()
	limit(t, ctx, first, corev1.ResourceList{"configmaps": resource.MustParse("5")})
	if err := second.CoreV1().ConfigMaps("default").Delete(ctx, "m", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	if got := used(t, ctx, first); got != "configmaps=0" {
		t.Errorf("after the deletion the quota has %s", got)
	}
}

func TestCommittedWriteSucceedsThoughTheCacheLags(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	store := &laggingStore{KV: storagetest.New(t), afterTxn: func(bool) { cancel() }}
	s := apitest.Start(t, func(c *apiserver.Config) { c.KV = store })
	limit(t, ctx, s, corev1.ResourceList{"configmaps": resource.MustParse("5")})
	store.pause()
	admin := authn.WithUser(ctx, &authn.User{Name: "admin", Groups: []string{authn.Masters}})
	r := httptest.NewRequestWithContext(admin, "POST", "/api/v1/namespaces/default/configmaps", strings.NewReader(`{"metadata":{"name":"m"}}`))
	response := httptest.NewRecorder()
	if s.Handler().ServeHTTP(response, r); response.Code != http.StatusCreated {
		t.Errorf("the object was written, but the response is %d %s", response.Code, response.Body)
	}
}
