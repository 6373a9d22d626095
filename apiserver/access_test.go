package apiserver_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/client"
	"github.com/xebec-io/xebec/internal/wait"
)

// as returns a client for a user that has no permissions of its own.
func as(s *apitest.Server, name string, groups ...string) *kubernetes.Clientset {
	user := &authn.User{Name: name, Groups: append(groups, authn.Authenticated)}
	return kubernetes.NewForConfigOrDie(client.InProcess(s.Handler(), user))
}

// bind gives a cluster role to a user in a namespace.
func bind(t *testing.T, ctx context.Context, by kubernetes.Interface, namespace, role, user string) error {
	t.Helper()
	_, err := by.RbacV1().RoleBindings(namespace).Create(ctx, &rbacv1.RoleBinding{
		ObjectMeta: metav1.ObjectMeta{GenerateName: "test-"},
		RoleRef:    rbacv1.RoleRef{Kind: "ClusterRole", Name: role},
		Subjects:   []rbacv1.Subject{{Kind: "User", Name: user}},
	}, metav1.CreateOptions{})
	return err
}

// eventually retries an operation that fails until the server has seen a new role or binding.
func eventually(t *testing.T, ctx context.Context, try func() error) {
	t.Helper()
	for err := try(); err != nil; err = try() {
		if !wait.For(ctx, 5*time.Millisecond) {
			t.Fatal(err)
		}
	}
}

// kube-scheduler starts only after it has listed resources that Xebec's scheduler does not use.
func TestRolesOfTheScheduler(t *testing.T) {
	scheduler := as(apitest.Start(t), "system:kube-scheduler").CoreV1().RESTClient()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for _, path := range []string{"/apis/apps/v1/statefulsets", "/apis/storage.k8s.io/v1/storageclasses"} {
		eventually(t, ctx, func() error { return scheduler.Get().AbsPath(path).Do(ctx).Error() })
	}
	if err := scheduler.Get().Resource("secrets").Do(ctx).Error(); !apierrors.IsForbidden(err) {
		t.Errorf("secrets: %v", err)
	}
}

// A node may list the pods that are bound to it. The field selector that it needs for that grants
// nothing else.
func TestSelectorWidensNothing(t *testing.T) {
	s := apitest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if _, err := s.CoreV1().Pods("default").Create(ctx, newPod("web"), metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	node := as(s, "system:node:n1", authn.Nodes).CoreV1().RESTClient()
	ask := func(path string) error {
		return node.Get().AbsPath("/api/v1/"+path).Param("fieldSelector", "spec.nodeName=n1").Do(ctx).Error()
	}
	if err := ask("pods"); err != nil {
		t.Errorf("its own pods: %v", err)
	}
	for _, path := range []string{"namespaces/default/pods/web", "namespaces/default/pods/web/log", "namespaces/default/pods/web/exec", "watch/namespaces/default/pods/web/exec"} {
		if err := ask(path); !apierrors.IsForbidden(err) {
			t.Errorf("%s of another: %v", path, err)
		}
	}
	events, err := node.Get().AbsPath("/api/v1/watch/namespaces/default/pods/web").
		Param("fieldSelector", "spec.nodeName=n1,metadata.name=web").Param("timeoutSeconds", "1").DoRaw(ctx)
	if err != nil || len(events) > 0 {
		t.Errorf("a watch of another's pod by its name: %.100q, %v", events, err)
	}
}

// A user bound to the role "edit" in a namespace can work in that namespace only.
func TestRoleInNamespace(t *testing.T) {
	s := apitest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	anna := as(s, "anna")
	_, err := anna.CoreV1().Pods("default").List(ctx, metav1.ListOptions{})
	const want = `pods is forbidden: User "anna" cannot list resource "pods" in API group "" in the namespace "default"`
	if !apierrors.IsForbidden(err) || err.Error() != want {
		t.Fatalf("without a role: %v", err)
	}
	if err := bind(t, ctx, s, "default", "edit", "anna"); err != nil {
		t.Fatal(err)
	}
	settings := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "settings"}}
	eventually(t, ctx, func() error {
		_, err := anna.CoreV1().ConfigMaps("default").Create(ctx, settings, metav1.CreateOptions{})
		return err
	})
	if _, err := anna.CoreV1().Namespaces().Get(ctx, "default", metav1.GetOptions{}); err != nil {
		t.Errorf("she may read her own namespace: %v", err)
	}
	for what, err := range map[string]error{
		"another namespace":          second(anna.CoreV1().ConfigMaps("kube-system").List(ctx, metav1.ListOptions{})),
		"all namespaces":             second(anna.CoreV1().ConfigMaps("").List(ctx, metav1.ListOptions{})),
		"another namespace's object": second(anna.CoreV1().Namespaces().Get(ctx, "kube-system", metav1.GetOptions{})),
		"roles":                      second(anna.RbacV1().Roles("default").List(ctx, metav1.ListOptions{})),
	} {
		if !apierrors.IsForbidden(err) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

func TestRightsEndWithTheirBinding(t *testing.T) {
	s := apitest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if err := bind(t, ctx, s, "default", "view", "anna"); err != nil {
		t.Fatal(err)
	}
	list := func() error { return second(as(s, "anna").CoreV1().Pods("default").List(ctx, metav1.ListOptions{})) }
	eventually(t, ctx, list)
	bindings := s.RbacV1().RoleBindings("default")
	if err := bindings.DeleteCollection(ctx, metav1.DeleteOptions{}, metav1.ListOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, err := bindings.List(ctx, metav1.ListOptions{}); err != nil { // from here on the server knows of it
		t.Fatal(err)
	}
	if err := list(); !apierrors.IsForbidden(err) {
		t.Errorf("without the binding: %v", err)
	}
}

func second[T any](_ T, err error) error { return err }

// A modified default role is restored at the next start, and keeps the rules that were added to it.
func TestDefaultRolesAreRestored(t *testing.T) {
	s := apitest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	const name = "system:public-info-viewer"
	role, err := s.RbacV1().ClusterRoles().Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	original, own := role.Rules, rbacv1.PolicyRule{Verbs: []string{"get"}, NonResourceURLs: []string{"/own"}}
	role.Rules = []rbacv1.PolicyRule{own}
	if _, err := s.RbacV1().ClusterRoles().Update(ctx, role, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	again := apitest.Start(t, func(c *apiserver.Config) { c.KV = s.KV })
	eventually(t, ctx, func() error {
		role, err := again.RbacV1().ClusterRoles().Get(ctx, name, metav1.GetOptions{})
		if err == nil && !equality.Semantic.DeepEqual(role.Rules, append([]rbacv1.PolicyRule{own}, original...)) {
			err = fmt.Errorf("the rules are %v", role.Rules)
		}
		return err
	})
}
