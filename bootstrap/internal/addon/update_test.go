package addon

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/internal/apis/federationapi"
	"github.com/xebec-io/xebec/internal/apis/federationmanifest"
	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/kube/manifest"
	"github.com/xebec-io/xebec/internal/release"
)

func TestUpdateAndRestore(t *testing.T) {
	k, ctx := apitest.Start(t), t.Context()
	c := phase.Cluster{ServiceRanges: dualstack.Ranges{netip.MustParsePrefix("10.96.0.0/16")}, Domain: "cluster.local"}
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	deployments, daemonSets := k.AppsV1().Deployments(metav1.NamespaceSystem), k.AppsV1().DaemonSets(metav1.NamespaceSystem)
	get := func(name string) *appsv1.Deployment {
		t.Helper()
		d, err := deployments.Get(ctx, name, metav1.GetOptions{})
		must(d, err)
		return d
	}

	// An older release has installed DNS, with another image and a variable that is gone since.
	objects, err := DNS.Objects(c, 1)
	must(objects, err)
	old := &workload{Unstructured: objects[slices.IndexFunc(objects, isWorkload)]}
	old.ownContainers()[0]["env"] = []any{map[string]any{"name": "GONE"}}
	old.ownContainers()[0]["image"] = "xebec.io/xebec:v0.0.1"
	unstructured.RemoveNestedField(old.Object, "spec", "template", "metadata", "annotations")
	oldClient := dynamic.NewForConfigOrDie(k.Rest).Resource(appsv1.SchemeGroupVersion.WithResource("deployments")).Namespace(metav1.NamespaceSystem)
	must(oldClient.Create(ctx, old.Unstructured, metav1.CreateOptions{FieldManager: "xebec"}))
	old.SetName("from-elsewhere")
	must(oldClient.Create(ctx, old.Unstructured, metav1.CreateOptions{}))
	const edit = `{"spec":{"replicas":5,"template":{"spec":{"containers":[{"name":"coredns","resources":{"limits":{"memory":"1Gi"}}}]}}}}`
	must(deployments.Patch(ctx, "coredns", types.StrategicMergePatchType, []byte(edit), metav1.PatchOptions{FieldManager: "kubectl-edit"}))
	before := get("coredns")
	before.Status = appsv1.DeploymentStatus{ObservedGeneration: before.Generation, Replicas: 5, UpdatedReplicas: 5, ReadyReplicas: 5, AvailableReplicas: 5}
	must(deployments.UpdateStatus(ctx, before, metav1.UpdateOptions{FieldManager: "controller"}))

	// The ingress proxy is of an older build too, has been started, and lacks a permission.
	must(nil, Install(ctx, k.Rest, c, 0, Ingress))
	const started = `{"spec":{"template":{"metadata":{"annotations":{"` + buildAnnotation + `":"old"}},"spec":{"nodeSelector":{"` + unusedSelector + `":null}}}}}`
	must(daemonSets.Patch(ctx, "xebec-ingress", types.MergePatchType, []byte(started), metav1.PatchOptions{FieldManager: fieldManager}))
	role, err := k.RbacV1().ClusterRoles().Get(ctx, "xebec:ingress", metav1.GetOptions{})
	must(role, err)
	rules := len(role.Rules)
	role.Rules[0].Verbs = []string{"old"}
	must(k.RbacV1().ClusterRoles().Update(ctx, role, metav1.UpdateOptions{}))

	for range 2 {
		pending, err := Update(ctx, k.Rest, c, []string{release.Running().ID})
		if err != nil || !strings.HasPrefix(pending, "coredns: ") || strings.Contains(pending, ";") {
			t.Fatalf("got %q and %v, want to wait only for coredns, which was available before", pending, err)
		}
	}
	d := get("coredns")
	container := d.Spec.Template.Spec.Containers[0]
	if container.Image != release.Image() || len(container.Env) > 0 || d.Spec.Template.Annotations["prometheus.io/port"] == "" || d.Generation > before.Generation+1 {
		t.Errorf("the manifest was not applied, or not just once: %+v", d)
	}
	if *d.Spec.Replicas != 5 || container.Resources.Limits.Memory().String() != "1Gi" {
		t.Errorf("the user's changes are lost: %+v", d.Spec)
	}
	must(k.RbacV1().Roles(metav1.NamespaceSystem).Get(ctx, "xebec:dns", metav1.GetOptions{}))
	must(k.RbacV1().RoleBindings(metav1.NamespaceSystem).Get(ctx, "xebec:dns", metav1.GetOptions{}))
	if image := get("from-elsewhere").Spec.Template.Spec.Containers[0].Image; image != release.Image() {
		t.Errorf("an add-on without a manifest here has the image %s", image)
	}
	if _, err := deployments.Get(ctx, "xebec-metrics", metav1.GetOptions{}); err == nil {
		t.Error("a missing add-on was installed")
	}
	proxy, err := daemonSets.Get(ctx, "xebec-ingress", metav1.GetOptions{})
	if must(proxy, err); proxy.Spec.Template.Spec.NodeSelector[unusedSelector] != "" || proxy.Spec.Template.Annotations[buildAnnotation] == "old" {
		t.Errorf("the ingress proxy was switched off, or not updated: %+v", proxy.Spec.Template)
	}
	if role, err := k.RbacV1().ClusterRoles().Get(ctx, "xebec:ingress", metav1.GetOptions{}); err != nil || len(role.Rules) != rules+1 {
		t.Errorf("got %v and %v, want the old rule and all new ones", role.Rules, err)
	}

	must(Restore(ctx, k.Rest, []string{"old"}))
	if diff := cmp.Diff(before.Spec, get("coredns").Spec); diff != "" {
		t.Errorf("after Restore (-before +after):\n%s", diff)
	}
	must(Update(ctx, k.Rest, c, []string{release.Running().ID}))
	if diff := cmp.Diff(d.Spec, get("coredns").Spec); diff != "" {
		t.Errorf("after another Update (-first +second):\n%s", diff)
	}
	must(Finalize(ctx, k.Rest, c))
	if saved := get("coredns").Annotations[savedAnnotation]; saved != "" {
		t.Errorf("Finalize has left %s", saved)
	}
}

func TestUpdateOfFederation(t *testing.T) {
	k, ctx := apitest.Start(t), t.Context()
	client := dynamic.NewForConfigOrDie(k.Rest)
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	objects, err := federationmanifest.Hub("xebec.io/xebec:v0.0.1")
	must(objects, err)
	// An older release has installed the hub, and the administrator has closed the relay.
	byName := map[string]*unstructured.Unstructured{}
	for _, o := range objects {
		name := o.GetKind() + " " + o.GetName()
		switch byName[name] = o; name {
		case "ClusterRoleBinding xebec:federation:read-members":
			continue
		case "ClusterRole xebec:federation:member":
			delete(o.Object, "rules")
		case "CustomResourceDefinition works.federation.xebec.io":
			must(nil, unstructured.SetNestedStringSlice(o.Object, []string{"gone"}, "spec", "names", "shortNames"))
		case "Deployment hub":
			(&workload{Unstructured: o}).ownContainers()[0]["workingDir"] = "/gone"
		}
		must(manifest.Client(client, o).Apply(ctx, o.GetName(), o, metav1.ApplyOptions{FieldManager: federationapi.FieldManager}))
	}
	has := func(name, text string, want bool) {
		t.Helper()
		o, err := manifest.Client(client, byName[name]).Get(ctx, byName[name].GetName(), metav1.GetOptions{})
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(o.Object["spec"], o.Object["rules"])
		}
		if strings.Contains(got, text) != want {
			t.Errorf("%s has %q: want %v in %s", name, text, want, got)
		}
	}
	for range 2 {
		must(Update(ctx, k.Rest, phase.Cluster{ServiceRanges: phase.DefaultServiceRanges()}, []string{release.Running().ID}))
		has("Deployment hub", release.Image(), true)
		has("Deployment hub", "/gone", false)
		has("ClusterRole xebec:federation:member", "works", true)
		has("CustomResourceDefinition works.federation.xebec.io", "[gone]", false)
		has("ClusterRoleBinding xebec:federation:read-members", "not found", true)
		must(Restore(ctx, k.Rest, []string{"old"}))
		has("Deployment hub", "/gone", true)
	}
}

func TestUpdateAddsTheKeepPeriod(t *testing.T) {
	k, ctx := apitest.Start(t), t.Context()
	c := phase.Cluster{ServiceRanges: dualstack.Ranges{netip.MustParsePrefix("10.96.0.0/16")}, Domain: "cluster.local"}
	must := func(_ any, err error) {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
	}
	must(nil, Install(ctx, k.Rest, c, 0, Volumes))
	const old = `{"spec":{"template":{"metadata":{"annotations":{"` + buildAnnotation + `":"old"}}}}}`
	must(k.AppsV1().DaemonSets(metav1.NamespaceSystem).Patch(ctx, "xebec-volumes", types.MergePatchType, []byte(old), metav1.PatchOptions{FieldManager: fieldManager}))
	classes := k.StorageV1().StorageClasses()
	for name, value := range map[string]string{"local": "null", "local-fixed": `"0"`} {
		must(classes.Patch(ctx, name, types.MergePatchType, []byte(`{"metadata":{"annotations":{"xebec.io/keep-deleted-volumes":`+value+`}}}`), metav1.PatchOptions{}))
	}
	must(Update(ctx, k.Rest, c, []string{release.Running().ID}))
	for name, want := range map[string]string{"local": "24h", "local-fixed": "0"} {
		class, err := classes.Get(ctx, name, metav1.GetOptions{})
		if must(class, err); class.Annotations["xebec.io/keep-deleted-volumes"] != want {
			t.Errorf("%s has %v, want %s", name, class.Annotations, want)
		}
	}
}
