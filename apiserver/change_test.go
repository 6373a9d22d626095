package apiserver_test

import (
	"context"
	"fmt"
	"net/netip"
	"sync"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	autoscalingv1 "k8s.io/api/autoscaling/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/client"
)

func addrPort(s string) netip.AddrPort { return netip.MustParseAddrPort(s) }

func TestPatch(t *testing.T) {
	s := apitest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	pod := makePod(t, ctx, s, "p")
	pods := s.CoreV1().Pods("default")
	for _, tc := range []struct {
		kind  types.PatchType
		patch string
		check func(*corev1.Pod) bool
	}{
		{types.MergePatchType, `{"metadata":{"labels":{"a":"1","app":null}}}`, func(p *corev1.Pod) bool { return len(p.Labels) == 1 && p.Labels["a"] == "1" }},
		{types.JSONPatchType, `[{"op":"test","path":"/metadata/labels/a","value":"1"},{"op":"add","path":"/metadata/labels/b","value":"2"}]`, func(p *corev1.Pod) bool { return p.Labels["b"] == "2" }},
		{types.StrategicMergePatchType, `{"spec":{"containers":[{"name":"c","image":"other"}]}}`, func(p *corev1.Pod) bool {
			return len(p.Spec.Containers) == 1 && p.Spec.Containers[0].Image == "other" && len(p.Spec.Containers[0].VolumeMounts) == 1
		}},
	} {
		got, err := pods.Patch(ctx, pod.Name, tc.kind, []byte(tc.patch), metav1.PatchOptions{})
		if err != nil {
			t.Fatalf("%s %s: %v", tc.kind, tc.patch, err)
		}
		if !tc.check(got) {
			t.Errorf("%s %s: got %+v", tc.kind, tc.patch, got)
		}
	}
	before, err := pods.Get(ctx, pod.Name, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	same, err := pods.Patch(ctx, pod.Name, types.MergePatchType, []byte(`{"metadata":{"labels":{"a":"1"}}}`), metav1.PatchOptions{})
	if err != nil || same.ResourceVersion != before.ResourceVersion {
		t.Errorf("a patch that changes nothing: version %s after %s, %v", same.ResourceVersion, before.ResourceVersion, err)
	}
	_, err = pods.Patch(ctx, pod.Name, types.MergePatchType, []byte(`{"metadata":{"resourceVersion":"1"}}`), metav1.PatchOptions{})
	if !apierrors.IsConflict(err) {
		t.Errorf("a patch for an old version: %v, want a conflict", err)
	}
}

// Patches without a resourceVersion never conflict: each is applied to the result of the others.
func TestConcurrentPatches(t *testing.T) {
	s := apitest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	makeMap(t, ctx, s, "m")
	var all sync.WaitGroup
	const n = 40
	for i := range n {
		all.Go(func() {
			patch := fmt.Appendf(nil, `{"data":{"k%d":"v"}}`, i)
			if _, err := s.CoreV1().ConfigMaps("default").Patch(ctx, "m", types.MergePatchType, patch, metav1.PatchOptions{}); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	m, err := s.CoreV1().ConfigMaps("default").Get(ctx, "m", metav1.GetOptions{})
	if err != nil || len(m.Data) != n {
		t.Errorf("%d of %d patches are there, %v", len(m.Data), n, err)
	}
}

// Two services never get the same address, however many are created concurrently.
func TestServiceAddresses(t *testing.T) {
	s := apitest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var (
		all  sync.WaitGroup
		mu   sync.Mutex
		seen = map[string]string{}
	)
	services := s.CoreV1().Services("default")
	for i := range 30 {
		all.Go(func() {
			made, err := services.Create(ctx, &corev1.Service{
				ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint("s", i)},
				Spec:       corev1.ServiceSpec{Type: corev1.ServiceTypeNodePort, Ports: []corev1.ServicePort{{Port: 80}}},
			}, metav1.CreateOptions{})
			if err != nil {
				t.Error(err)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			for _, claim := range []string{made.Spec.ClusterIP, fmt.Sprint(made.Spec.Ports[0].NodePort)} {
				if other := seen[claim]; other != "" || claim == "" || claim == "0" {
					t.Errorf("services %s and %s have %q", made.Name, other, claim)
				}
				seen[claim] = made.Name
			}
		})
	}
	all.Wait()
	first, err := services.Get(ctx, "s0", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	again := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "again"}, Spec: corev1.ServiceSpec{ClusterIP: first.Spec.ClusterIP, Ports: []corev1.ServicePort{{Port: 80}}}}
	if _, err := services.Create(ctx, again.DeepCopy(), metav1.CreateOptions{}); !apierrors.IsInvalid(err) {
		t.Errorf("a second service with address %s: %v, want that it is refused", first.Spec.ClusterIP, err)
	}
	if err := services.Delete(ctx, "s0", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, err := services.Create(ctx, again, metav1.CreateOptions{}); err != nil {
		t.Errorf("the address of a deleted service: %v", err)
	}
}

// Duplicate owner references are merged.
func TestDuplicateOwner(t *testing.T) {
	s := apitest.Start(t)
	owner := metav1.OwnerReference{APIVersion: "v1", Kind: "Pod", Name: "p", UID: "1"}
	m := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "m", OwnerReferences: []metav1.OwnerReference{owner, owner}}}
	got, err := s.CoreV1().ConfigMaps("default").Create(t.Context(), m, metav1.CreateOptions{})
	if err != nil || len(got.OwnerReferences) != 1 {
		t.Errorf("owners %v, %v", got.OwnerReferences, err)
	}
}

func TestDryRun(t *testing.T) {
	s := apitest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	all := []string{metav1.DryRunAll}
	maps := s.CoreV1().ConfigMaps("default")
	dry := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "dry"}}
	if got, err := maps.Create(ctx, dry, metav1.CreateOptions{DryRun: all}); err != nil || got.UID == "" || got.ResourceVersion != "" {
		t.Errorf("dry creation: %+v, %v", got, err)
	}
	m := makeMap(t, ctx, s, "m")
	m.Data = map[string]string{"a": "1"}
	if got, err := maps.Update(ctx, m, metav1.UpdateOptions{DryRun: all}); err != nil || got.Data["a"] != "1" {
		t.Errorf("dry update: %+v, %v", got, err)
	}
	if err := maps.Delete(ctx, "m", metav1.DeleteOptions{DryRun: all}); err != nil {
		t.Errorf("dry deletion: %v", err)
	}
	list, err := maps.List(ctx, metav1.ListOptions{})
	if err != nil || len(list.Items) != 1 || list.Items[0].ResourceVersion != m.ResourceVersion {
		t.Errorf("after dry runs there is %+v, %v", list.Items, err)
	}
}

func TestSubresources(t *testing.T) {
	s := apitest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	labels, replicas := map[string]string{"app": "x"}, int32(1)
	deployments := s.AppsV1().Deployments("default")
	d, err := deployments.Create(ctx, &appsv1.Deployment{ObjectMeta: metav1.ObjectMeta{Name: "d"}, Spec: appsv1.DeploymentSpec{
		Replicas: &replicas, Selector: &metav1.LabelSelector{MatchLabels: labels},
		Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: labels}, Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "c", Image: "i"}}}},
	}}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	*d.Spec.Replicas, d.Status.Replicas = 7, 1
	if d, err = deployments.UpdateStatus(ctx, d, metav1.UpdateOptions{}); err != nil || *d.Spec.Replicas != 1 || d.Status.Replicas != 1 || d.Generation != 1 {
		t.Errorf("after an update of the status: %+v, %v", d, err)
	}
	scale, err := deployments.GetScale(ctx, "d", metav1.GetOptions{})
	if err != nil || scale.Spec.Replicas != 1 || scale.Status.Selector != "app=x" {
		t.Fatalf("scale: %+v, %v", scale, err)
	}
	scale.Spec.Replicas = 5
	if scale, err = deployments.UpdateScale(ctx, "d", scale, metav1.UpdateOptions{}); err != nil || scale.Spec.Replicas != 5 {
		t.Errorf("after an update of the scale: %+v, %v", scale, err)
	}
	if d, err = deployments.Get(ctx, "d", metav1.GetOptions{}); err != nil || *d.Spec.Replicas != 5 || d.Generation != 2 {
		t.Errorf("after an update of the scale: %+v, %v", d, err)
	}
	if _, err := deployments.UpdateScale(ctx, "d", &autoscalingv1.Scale{ObjectMeta: metav1.ObjectMeta{Name: "d"}, Spec: autoscalingv1.ScaleSpec{Replicas: -1}}, metav1.UpdateOptions{}); !apierrors.IsInvalid(err) {
		t.Errorf("negative scale: %v", err)
	}
}

// A client's deletion only marks a running pod, and its kubelet removes it. A second binding is
// rejected.
func TestPodLife(t *testing.T) {
	s := apitest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	pods := s.CoreV1().Pods("default")
	pod := makePod(t, ctx, s, "p")
	if pod.Spec.ServiceAccountName != "default" || len(pod.Spec.Volumes) != 1 || len(pod.Spec.Tolerations) != 2 || pod.Spec.Priority == nil {
		t.Errorf("admission left %+v", pod.Spec)
	}
	onNode, err := pods.Watch(ctx, metav1.ListOptions{FieldSelector: "spec.nodeName=n1"})
	if err != nil {
		t.Fatal(err)
	}
	defer onNode.Stop()
	bind := func(node string) error {
		return pods.Bind(ctx, &corev1.Binding{ObjectMeta: metav1.ObjectMeta{Name: "p"}, Target: corev1.ObjectReference{Kind: "Node", Name: node}}, metav1.CreateOptions{})
	}
	if err := bind("n1"); err != nil {
		t.Fatal(err)
	}
	if err := bind("n2"); !apierrors.IsConflict(err) {
		t.Errorf("second binding: %v, want a conflict", err)
	}
	if e := <-onNode.ResultChan(); e.Type != watch.Added {
		t.Errorf("the node's watch says %s", e.Type)
	}
	if err := pods.Delete(ctx, "p", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	e := <-onNode.ResultChan()
	if p, ok := e.Object.(*corev1.Pod); !ok || e.Type != watch.Modified || p.DeletionTimestamp == nil || *p.DeletionGracePeriodSeconds != 30 {
		t.Errorf("the node's watch says %s %v", e.Type, e.Object)
	}
	now := int64(0)
	if err := pods.Delete(ctx, "p", metav1.DeleteOptions{GracePeriodSeconds: &now}); err != nil {
		t.Fatal(err)
	}
	if e := <-onNode.ResultChan(); e.Type != watch.Deleted {
		t.Errorf("the node's watch says %s", e.Type)
	}
}

// A deleted namespace remains until the controller has emptied and finalized it. New objects are
// rejected in the meantime.
func TestNamespaceEnd(t *testing.T) {
	s := apitest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	spaces := s.CoreV1().Namespaces()
	if _, err := spaces.Create(ctx, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "n"}}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	if err := spaces.Delete(ctx, "n", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	ns, err := spaces.Get(ctx, "n", metav1.GetOptions{})
	if err != nil || ns.Status.Phase != corev1.NamespaceTerminating {
		t.Fatalf("a deleted namespace is %+v, %v", ns, err)
	}
	_, err = s.CoreV1().ConfigMaps("n").Create(ctx, &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "late"}}, metav1.CreateOptions{})
	if !apierrors.IsForbidden(err) || !apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause) {
		t.Errorf("creation in a terminating namespace: %v", err)
	}
	ns.Spec.Finalizers = nil
	if _, err := spaces.Finalize(ctx, ns, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, err := spaces.Get(ctx, "n", metav1.GetOptions{}); !apierrors.IsNotFound(err) {
		t.Errorf("a finalized namespace: %v", err)
	}
}

func TestFinalizer(t *testing.T) {
	s := apitest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	maps := s.CoreV1().ConfigMaps("default")
	makeMap(t, ctx, s, "m")
	foreground := metav1.DeletePropagationForeground
	if err := maps.Delete(ctx, "m", metav1.DeleteOptions{PropagationPolicy: &foreground}); err != nil {
		t.Fatal(err)
	}
	m, err := maps.Get(ctx, "m", metav1.GetOptions{})
	if err != nil || m.DeletionTimestamp == nil || len(m.Finalizers) != 1 || m.Finalizers[0] != metav1.FinalizerDeleteDependents {
		t.Fatalf("after a deletion in the foreground: %+v, %v", m, err)
	}
	m.Finalizers = nil
	if _, err := maps.Update(ctx, m, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, err := maps.Get(ctx, "m", metav1.GetOptions{}); !apierrors.IsNotFound(err) {
		t.Errorf("without finalizers: %v", err)
	}
	for i := range 5 {
		makeMap(t, ctx, s, fmt.Sprint("m", i))
	}
	if err := maps.DeleteCollection(ctx, metav1.DeleteOptions{}, metav1.ListOptions{FieldSelector: "metadata.name!=m3"}); err != nil {
		t.Fatal(err)
	}
	if left, err := maps.List(ctx, metav1.ListOptions{}); err != nil || len(left.Items) != 1 || left.Items[0].Name != "m3" {
		t.Errorf("after a deletion of a collection: %+v, %v", left, err)
	}
}

// An update can create a lease, as kubelets expect, but not another node's lease.
func TestCreateByUpdate(t *testing.T) {
	s := apitest.Start(t)
	lease := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Name: "n1", Namespace: "kube-node-lease"}}
	as := func(user string, groups ...string) error {
		k := kubernetes.NewForConfigOrDie(client.InProcess(s.Handler(), &authn.User{Name: user, Groups: groups}))
		_, err := k.CoordinationV1().Leases("kube-node-lease").Update(t.Context(), lease, metav1.UpdateOptions{})
		return err
	}
	if err := as("system:node:n2", authn.Nodes); !apierrors.IsForbidden(err) {
		t.Errorf("another node: %v", err)
	}
	if err := as("system:node:n1", authn.Nodes); err != nil {
		t.Errorf("the node itself: %v", err)
	}
}
