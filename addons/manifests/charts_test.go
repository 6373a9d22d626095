package manifests

import (
	"context"
	"encoding/base64"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"

	authorizationv1 "k8s.io/api/authorization/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/internal/apis/helmapi"
	"github.com/xebec-io/xebec/internal/apis/manifestapi"
	"github.com/xebec-io/xebec/internal/kube/manifest"
	"github.com/xebec-io/xebec/internal/testing/charttest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
)

func newChartSite(t *testing.T) *site {
	s := newSite(t)
	for _, crd := range helmapi.CRDs() {
		s.put(crd)
	}
	s.put(s.parse("{apiVersion: v1, kind: ConfigMap, metadata: {name: " + helmapi.Switch + ", namespace: kube-system}}"))
	return s
}

func helmChart(metadata, spec string) string {
	return "{apiVersion: helm.cattle.io/v1, kind: HelmChart, metadata: {name: app, namespace: default, " + metadata + "}, spec: {" + spec + "}}"
}

// awaitEvent waits for an event that has this text.
func (s *site) awaitEvent(text string) {
	s.Helper()
	waittest.Retry(s, func(ctx context.Context) error {
		events, err := s.Typed.CoreV1().Events("default").List(ctx, metav1.ListOptions{})
		if err == nil && !strings.Contains(fmt.Sprint(events.Items), text) {
			return fmt.Errorf("no event has %q: %v", text, events.Items)
		}
		return err
	})
}

func (s *site) revisions() (statuses []string) {
	list, err := s.Typed.CoreV1().Secrets("default").List(s.Context(), metav1.ListOptions{LabelSelector: "owner=helm"})
	s.must(err)
	for _, r := range list.Items {
		statuses = append(statuses, r.Labels["status"])
	}
	return statuses
}

// job is a hook. Nothing runs it here, so a test decides when an install can end.
const job = "{apiVersion: batch/v1, kind: Job, metadata: {name: hook, namespace: default, annotations: {helm.sh/hook: pre-install}}, " +
	"spec: {template: {spec: {restartPolicy: Never, containers: [{name: a, image: a}]}}}}"

func TestChartSurvivesTheLossOfItsMaster(t *testing.T) {
	s := newChartSite(t)
	const widget, gadget = "{apiVersion: example.com/v1, kind: Widget, metadata: {name: w, namespace: default}}", "{apiVersion: example.com/v1, kind: Gadget, metadata: {name: g, namespace: default}}"
	settings := strings.Replace(configMap("settings", "VALUE"), "VALUE", "{{ .Chart.Version }} {{ .Values.a }} {{ .Values.b }} {{ .Values.c }}", 1)
	repository := httptest.NewServer(charttest.Repository(
		charttest.Chart{Name: "app", Version: "1.0.0", Files: map[string]string{"crds/a.yaml": charttest.CRD("Widget"), "templates/a.yaml": settings, "templates/hook.yaml": job}},
		charttest.Chart{Name: "app", Version: "2.0.0", Files: map[string]string{"crds/a.yaml": charttest.CRD("Gadget"), "templates/a.yaml": settings, "templates/b.yaml": gadget}},
	))
	defer repository.Close()
	version := func(v, more string) string {
		return helmChart("", fmt.Sprintf("chart: app, repo: %q, version: %s, valuesContent: '{a: 1, b: 1, c: 1}', set: {c: 3}, %s", repository.URL, v, more))
	}
	const config = "{apiVersion: helm.cattle.io/v1, kind: HelmChartConfig, metadata: {name: app}, spec: {values: {b: 2, c: 2}}}"

	stop := s.start("a", "")
	s.store(widget, version("1.0.0", ""), config) // The Widget needs the chart's CRD.
	waittest.UntilTrue(t, "the hook is created", func() bool { return s.get(job) != nil })
	first := s.get(job).GetUID()
	stop()
	if got := fmt.Sprint(s.revisions()); got != "[pending-install]" {
		t.Fatalf("the revisions are %s", got)
	}
	s.start("b", "")
	waittest.UntilTrue(t, "the hook is created again", func() bool { again := s.get(job); return again != nil && again.GetUID() != first })
	const complete = `{"status": {"startTime": "2020-01-01T00:00:00Z", "completionTime": "2020-01-01T00:00:01Z", "succeeded": 1,
		"conditions": [{"type": "SuccessCriteriaMet", "status": "True"}, {"type": "Complete", "status": "True"}]}}`
	_, err := s.Typed.BatchV1().Jobs("default").Patch(t.Context(), "hook", types.MergePatchType, []byte(complete), metav1.PatchOptions{}, "status")
	s.must(err)
	if s.await(manifestapi.ClusterFile, ""); s.value("settings") != "1.0.0 1 2 3" {
		t.Errorf("the chart has rendered %q", s.value("settings"))
	}

	s.store(widget, version("3.0.0", ""), config)
	s.await(manifestapi.ClusterFile, "has no chart")
	s.store(widget, version("2.0.0", "targetNamespace: other"), config)
	s.await(manifestapi.ClusterFile, "cannot move")
	s.store(widget, version("2.0.0", ""), config)
	if s.await(manifestapi.ClusterFile, ""); fmt.Sprint(s.revisions()) != "[failed superseded deployed]" {
		t.Errorf("the revisions are %s", s.revisions())
	}
	s.has(true, widget, gadget)

	s.store()
	if s.await(manifestapi.ClusterFile, ""); s.revisions() != nil {
		t.Errorf("the revisions %s are left", s.revisions())
	}
	s.has(false, widget, gadget, configMap("settings", ""), helmChart("", ""))
	s.has(true, charttest.CRD("Widget"))
}

func TestChartOfK3sWaitsToBeHandedOver(t *testing.T) {
	s := newChartSite(t)
	const finalizers, ours = "finalizers: [wrangler.cattle.io/on-helm-chart-remove]", ", annotations: {" + helmapi.ManagedBy + ": xebec}"
	spec := "valuesSecrets: [{name: values, keys: [v]}], " + chartOf(configMap("settings", "{{ .Values.a }}"))
	s.put(s.parse(helmChart(finalizers, spec)))
	_, err := s.Dynamic.Resource(helmapi.Charts).Namespace("default").Patch(t.Context(), "app", types.MergePatchType, []byte(`{"status": {"jobName": "helm-install-app"}}`), metav1.PatchOptions{}, "status")
	s.must(err)
	before := s.get(helmChart("", "")).GetResourceVersion()
	s.start("a", "")
	if s.awaitEvent("it is left to k3s"); s.get(helmChart("", "")).GetResourceVersion() != before {
		t.Error("the HelmChart was changed")
	}
	s.put(s.parse(helmChart(finalizers+ours, "chart: 'https://%{KUBERNETES_API}%/static/charts/traefik.tgz'")))
	s.awaitEvent("only a k3s server has this chart")
	s.put(s.parse(helmChart(finalizers+ours, spec)))
	s.awaitEvent("the Secret default/values does not exist")
	s.put(s.parse("{apiVersion: v1, kind: Secret, metadata: {name: values, namespace: default}, stringData: {v: 'a: secret'}}"))
	s.awaitEvent("revision 1 of the release default/app is deployed")
	if got := s.get(helmChart("", "")).GetFinalizers(); len(got) != 1 || got[0] != finalizer || s.value("settings") != "secret" {
		t.Errorf("the finalizers are %v, and the value is %q", got, s.value("settings"))
	}
	waittest.UntilTrue(t, "the hand-over ends, so no later revision passes for k3s's", func() bool {
		return !strings.Contains(fmt.Sprint(s.get(helmChart("", "")).Object["status"]), "helm-install-app")
	})

	// A second HelmChart for the release neither changes nor uninstalls it.
	twin := strings.Replace(helmChart("", "chart: 'http://127.0.0.1:1/a.tgz', targetNamespace: default"), "namespace: default", "namespace: kube-system", 1)
	s.store(twin)
	s.await(manifestapi.ClusterFile, "belongs to the HelmChart of the same name in default")
	s.store()
	s.await(manifestapi.ClusterFile, "")
	s.has(true, configMap("settings", ""))
}

func chartOf(template string) string {
	archive := charttest.Chart{Name: "app", Version: "1.0.0", Files: map[string]string{"templates/a.yaml": template}}.Archive()
	return "chartContent: " + base64.StdEncoding.EncodeToString(archive)
}

func TestChartReplacesManifests(t *testing.T) {
	s := newChartSite(t)
	moved, replaced := configMap("moved", "1"), configMap("replaced", "1")
	const config = "{apiVersion: helm.cattle.io/v1, kind: HelmChartConfig, metadata: {name: app, namespace: default}, spec: {valuesContent: '- wrong'}}"
	s.start("a", "")
	s.store(moved, replaced)
	s.await(manifestapi.ClusterFile, "")
	uid := s.get(moved).GetUID()

	chart := helmChart("", "takeOwnership: true, "+chartOf(moved))
	s.store(chart, config)
	s.await(manifestapi.ClusterFile, "not a YAML mapping")
	s.has(true, moved, replaced)
	s.awaitHeld("ConfigMap default/replaced is not pruned until the charts are deployed")

	s.store(chart)
	s.await(manifestapi.ClusterFile, "")
	s.has(false, config, replaced)
	if s.has(true, moved); s.get(moved).GetUID() != uid {
		t.Error("an object that moved into the chart was created again")
	}
}

func TestForeignRevisionDoesNotCancelTheUninstall(t *testing.T) {
	s := newChartSite(t)
	stop := s.start("a", "")
	s.put(s.parse(helmChart("", chartOf(configMap("settings", "")))))
	s.awaitEvent("is deployed")
	stop()
	s.put(s.parse("{apiVersion: v1, kind: Secret, metadata: {name: forged, namespace: default, labels: {owner: helm, name: app, version: '9'}}}"))
	s.must(s.Dynamic.Resource(helmapi.Charts).Namespace("default").Delete(t.Context(), "app", metav1.DeleteOptions{}))
	s.start("b", "")
	waittest.UntilTrue(t, "the HelmChart is gone", func() bool { return s.get(helmChart("", "")) == nil })
	s.has(false, configMap("settings", ""))
}

func TestHangingHookYieldsToAChange(t *testing.T) {
	s := newChartSite(t)
	s.start("a", "")
	hang := func(hook string) {
		s.store(helmChart("", "timeout: 1h, "+chartOf(hook)))
		waittest.UntilTrue(t, "the hook is created", func() bool { return s.get(hook) != nil })
	}
	hang(job)
	s.store(helmChart("", chartOf(configMap("corrected", ""))))
	s.await(manifestapi.ClusterFile, "")
	s.has(true, configMap("corrected", ""))

	hang(strings.NewReplacer("name: hook", "name: second", "pre-install", "pre-upgrade").Replace(job))
	s.store()
	s.await(manifestapi.ClusterFile, "")
	s.has(false, helmChart("", ""), configMap("corrected", ""))
}

func TestDefaultRolesGrantNothing(t *testing.T) {
	s := newChartSite(t)
	roles, err := s.Typed.RbacV1().ClusterRoles().List(t.Context(), metav1.ListOptions{})
	s.must(err)
	for _, role := range roles.Items {
		// The controller that aggregates these into admin and edit does not run here.
		if name := role.Name; name == "admin" || name == "edit" || strings.HasPrefix(name, "system:aggregate-to-") {
			s.put(s.parse(fmt.Sprintf("{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: {name: 'user-%s'}, "+
				"roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: '%[1]s'}, subjects: [{kind: User, name: user}]}", name)))
		}
	}
	mayCreate := func(group, resource string) bool {
		review, err := s.Typed.AuthorizationV1().SubjectAccessReviews().Create(t.Context(), &authorizationv1.SubjectAccessReview{Spec: authorizationv1.SubjectAccessReviewSpec{
			User: "user", ResourceAttributes: &authorizationv1.ResourceAttributes{Verb: "create", Group: group, Resource: resource, Namespace: "default"},
		}}, metav1.CreateOptions{})
		s.must(err)
		return review.Status.Allowed
	}
	waittest.UntilTrue(t, "the bindings apply", func() bool { return mayCreate("apps", "deployments") })
	if mayCreate(helmapi.Group, helmapi.Charts.Resource) || mayCreate(helmapi.Group, helmapi.Configs.Resource) || mayCreate(manifestapi.Group, manifestapi.Sets.Resource) {
		t.Error("a default role makes its user an administrator")
	}
}

func TestWildcardRoleGrantsNothing(t *testing.T) {
	s := newChartSite(t)
	const rbac = "{apiVersion: rbac.authorization.k8s.io/v1, metadata: {name: all, namespace: default}, "
	s.put(s.parse(rbac + "kind: Role, rules: [{apiGroups: ['*'], resources: ['*'], verbs: ['*']}]}"))
	s.put(s.parse(rbac + "kind: RoleBinding, roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: all}, subjects: [{kind: User, name: tenant}]}"))
	config := rest.CopyConfig(s.server.Rest)
	config.Impersonate.UserName = "tenant"
	tenant := &site{T: t, Clients: manifestapi.Clients{Dynamic: dynamic.NewForConfigOrDie(config)}}
	tenant.put(s.parse(configMap("ordinary", "")))

	const record = ", apiVersion: v1, metadata: {name: record, namespace: default, labels: {" + helmapi.OwnerLabel + ": default}}}"
	chart := helmChart("", "chart: 'http://127.0.0.1:1/a.tgz'")
	for _, text := range []string{"{kind: Secret" + record, "{kind: ConfigMap" + record, chart, strings.Replace(helmChart("", ""), "HelmChart", "HelmChartConfig", 1)} {
		o := s.parse(text)
		s.put(o)
		client, results := manifest.Client(tenant.Dynamic, o), map[string]error{}
		_, results["patch"] = client.Patch(t.Context(), o.GetName(), types.MergePatchType, []byte(`{"metadata": {"labels": null, "annotations": {"a": "b"}}}`), metav1.PatchOptions{})
		if o.GetName() == "record" {
			results["delete"] = client.Delete(t.Context(), o.GetName(), metav1.DeleteOptions{})
			results["deletecollection"] = client.DeleteCollection(t.Context(), metav1.DeleteOptions{}, metav1.ListOptions{})
		}
		o.SetName("new")
		_, results["create"] = client.Create(t.Context(), o, metav1.CreateOptions{})
		for verb, err := range results {
			if !strings.Contains(fmt.Sprint(err), "permission to write HelmCharts in kube-system") {
				t.Errorf("%s %s: %v", verb, o.GetKind(), err)
			}
		}
	}

	// With the add-on off, the kind belongs to another controller.
	s.must(s.Typed.CoreV1().ConfigMaps("kube-system").Delete(t.Context(), helmapi.Switch, metav1.DeleteOptions{}))
	tenant.put(s.parse(helmChart("", "chart: other")))
}
