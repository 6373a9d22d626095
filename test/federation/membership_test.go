package federation

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/addons/federation"
)

// agentToken returns the token that a member has stored.
func (c *cluster) agentToken() string {
	c.Helper()
	secret, err := c.core.CoreV1().Secrets("xebec-federation").Get(c.Context(), "hub", metav1.GetOptions{})
	c.must(err)
	var credential struct{ Token string }
	c.must(json.Unmarshal(secret.Data["credential"], &credential))
	return credential.Token
}

func TestJoiningAndLeaving(t *testing.T) {
	simulate(t, "a", func(w *world) {
		ctx, hub, a, b := w.Context(), w.hub, w.members[0], w.newCluster("b")
		join := func(c *cluster, token string, o federation.JoinOptions) error {
			return federation.Join(ctx, c.access(), token, o, io.Discard)
		}
		_, err := federation.Token(ctx, hub.access(), federation.TokenOptions{Name: "Not a name", TTL: time.Hour})
		w.fails(err, "cannot be a member's name")
		_, err = federation.Token(ctx, hub.access(), federation.TokenOptions{Name: "hub", TTL: time.Hour})
		w.fails(err, "the name or the label of the hub")
		_, err = federation.Token(ctx, a.access(), federation.TokenOptions{TTL: time.Hour})
		w.fails(err, "not a hub")
		w.fails(federation.Init(ctx, a.access(), federation.InitOptions{}, io.Discard), "member a of another hub")

		token := w.token("b")
		w.fails(join(b, token[:len(token)/2], b.joinOptions()), "copy the entire line")
		w.fails(join(hub, token, hub.joinOptions()), "this cluster is a hub")
		w.fails(join(a, token, a.joinOptions()), "already the member a")
		w.fails(join(b, token, federation.JoinOptions{NoPods: true}), "give --cluster-cidr")
		w.fails(join(b, token, a.joinOptions()), "overlaps "+a.joinOptions().PodRanges[0].String()+" of the member a: create the cluster with other ranges")
		w.fails(join(b, w.token("a"), b.joinOptions()), "the name a belongs to another cluster")
		w.must(join(a, w.token("a"), a.joinOptions()))
		b.expect("Namespace/xebec-federation", uid, absent)
		w.awaitStatus(`(?m)^b +Invited`)

		w.must(join(b, token, federation.JoinOptions{NoPods: true, PlacementOnly: true}))
		w.fails(join(b, token, b.joinOptions()), "the token has been used")
		b.startAgent()
		w.awaitStatus(`(?m)^b +Ready +v1.37\S* +1/1 +4.0 +8.0Gi`)
		hub.apply(configMap("settings", "1"), placement("all", ""))
		a.await("ConfigMap/settings", "{.data.key}", "1")
		b.await("ConfigMap/settings", "{.data.key}", "1")

		w.fails(federation.Leave(ctx, hub.access(), io.Discard), "still has members")
		w.must(federation.Leave(ctx, b.access(), io.Discard))
		w.must(federation.Remove(ctx, hub.access(), "a"))
		w.fails(federation.Status(ctx, a.access(), io.Discard), "rejects this member's credential")
		hub.await("Namespace", names, "default kube-node-lease kube-public kube-system shop xebec-federation xebec-mcs xebec-member-hub")
		hub.delete("ConfigMap/settings")
		time.Sleep(10 * time.Second)
		a.expect("ConfigMap/settings", "{.data.key}", "1")
		b.expect("ConfigMap/settings", "{.data.key}", "1")

		// The agent that was locked out picks up a new credential by itself.
		w.must(join(a, w.token("a"), a.joinOptions()))
		w.awaitStatus(`(?m)^a +Ready`)
		w.must(federation.Leave(ctx, a.access(), io.Discard))
		hub.await("ClusterProfile", names, "hub")
		w.must(federation.Leave(ctx, hub.access(), io.Discard))
		hub.await("Namespace", names, "default kube-node-lease kube-public kube-system shop")
	})
}

func TestCredentialReachesOnlyItsOwnNamespaceAndIsRenewed(t *testing.T) {
	simulate(t, "a", func(w *world) {
		a := w.members[0]
		w.token("b")
		time.Sleep(5 * time.Second)
		first := a.agentToken()
		client := kubernetes.NewForConfigOrDie(a.onHub()).Discovery().RESTClient()
		const own = "/apis/federation.xebec.io/v1alpha1/namespaces/xebec-member-a"
		w.must(client.Get().AbsPath(own + "/works").Do(w.Context()).Error())
		for _, request := range []string{
			"GET /apis/federation.xebec.io/v1alpha1/namespaces/xebec-member-b/works", "GET /apis/federation.xebec.io/v1alpha1/works",
			"GET /api/v1/namespaces/xebec-member-b/secrets/key", "GET /api/v1/namespaces/shop/secrets", "POST " + own + "/works",
			"POST /api/v1/namespaces/xebec-member-a/pods", "PUT /apis/multicluster.x-k8s.io/v1alpha1/namespaces/xebec-federation/clusterprofiles/a",
		} {
			method, path, _ := strings.Cut(request, " ")
			if err := client.Verb(method).AbsPath(path).Do(w.Context()).Error(); !apierrors.IsForbidden(err) {
				w.Errorf("%s: got %v, want Forbidden", request, err)
			}
		}
		// What the hub could not decode would keep it from listing all members' Reports.
		for _, spec := range []string{`{"ranges":{"pods":["10.0.0.0/33"]}}`, `{"free":{"cpu":"lots"}}`} {
			if err := client.Patch(types.MergePatchType).AbsPath(own + "/reports/agent").Body([]byte(`{"spec":` + spec + `}`)).Do(w.Context()).Error(); !apierrors.IsInvalid(err) {
				w.Errorf("a Report with %s: got %v, want Invalid", spec, err)
			}
		}
		time.Sleep(5*time.Minute + 10*time.Second)
		if a.agentToken() == first {
			w.Error("the token was not renewed")
		}
		w.must(federation.Status(w.Context(), a.access(), io.Discard))
	})
}

func TestNobodyPlacesWhatTheyCouldNotCreate(t *testing.T) {
	simulate(t, "a", func(w *world) {
		hub, a := w.hub, w.members[0]
		const readSecrets = `{apiGroups: [""], resources: [secrets], verbs: [get]}`
		const rights = `{kind: Role, metadata: {name: developer}, rules: [{apiGroups: [federation.xebec.io, apps, rbac.authorization.k8s.io], resources: [placements, deployments, roles], verbs: ["*"]}]}`
		hub.apply(
			strings.Replace(rights, `["*"]`, "[get, create, patch]", 1),
			`{kind: RoleBinding, metadata: {name: developer}, roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: developer}, subjects: [{kind: Group, name: developers}]}`,
			`{kind: Secret, metadata: {name: payroll}}`, `{kind: ClusterRole, metadata: {name: powerful}, rules: [`+readSecrets+`]}`,
			`{kind: Namespace, metadata: {name: shop, labels: {federation.xebec.io/federated: "true", pod-security.kubernetes.io/enforce: baseline}}}`)
		time.Sleep(time.Second)
		alice := w.newUser(hub.as("alice", "developers"))
		alice.apply(deployment("web", 1), `{kind: Role, metadata: {name: harmless}}`,
			placement("own", "objects: [{name: web}], author: {username: admin, groups: [system:masters]}"),
			placement("secret", "objects: [{name: payroll}]"),
			placement("cluster", "objects: [{name: nothing}], clusterObjects: [{kind: ClusterRole, name: powerful}]"),
			placement("override", "objects: [{name: harmless}], overrides: [{objects: [{kind: Role}], merge: {rules: ["+readSecrets+"]}}]"))
		hub.expect("Placement/own", "{.spec.author.username}", "alice")
		hub.await("Placement/own", ready, allReady)
		for _, name := range []string{"secret", "cluster", "override"} {
			hub.await("Placement/"+name, "{.status.problems[*].message}", `.*author "alice" could not read and create this.*`)
		}
		for _, object := range []string{"Secret/payroll", "ClusterRole/powerful", "Role/harmless"} {
			a.expect(object, uid, absent)
		}
		a.expect("Namespace/shop", `{.metadata.labels.pod-security\.kubernetes\.io/enforce}`, "baseline")

		// The user who changes a Placement becomes its author.
		hub.patch("Placement/cluster", "spec: {takeOver: true}")
		a.await("ClusterRole/powerful", "{.rules[0].resources[0]}", "secrets")

		for override, want := range map[string]string{
			"merge: {metadata: {namespace: kube-system}}":          "OverrideFailed: .*cannot change.*",
			"jsonPatch: [{op: remove, path: /spec/nothing/there}]": "OverrideFailed: .*jsonPatch.*",
			"merge: {spec: {replcas: 2}}":                          "Rejected: .*replcas.*",
		} {
			alice.apply(placement("own", "objects: [{name: web}], overrides: [{objects: [{kind: Deployment}], "+override+"}]"))
			hub.await("Placement/own", ready, want)
		}
		alice.apply(placement("own", "objects: [{name: web}]"))
		hub.await("Placement/own", ready, allReady)

		// An author who has lost the permissions changes nothing more, and loses nothing.
		hub.delete("RoleBinding/developer")
		time.Sleep(time.Second)
		hub.apply(withImage(deployment("web", 1), "v2"))
		hub.await("Placement/own", ready, "Forbidden: .*")
		a.expect("Deployment/web", replicas+image, "1/1v1")
	})
}

// tenant returns a user with the given RBAC rules in shop, and the right to write Placements.
func (w *world) tenant(rules string) user {
	w.hub.apply(
		`{kind: Role, metadata: {name: tenant}, rules: [{apiGroups: [federation.xebec.io], resources: [placements], verbs: ["*"]}, `+rules+`]}`,
		`{kind: RoleBinding, metadata: {name: tenant}, roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: tenant}, subjects: [{kind: User, name: alice}]}`)
	time.Sleep(time.Second)
	return w.newUser(w.hub.as("alice"))
}

func TestOnlyAQuotaExcusesARefusal(t *testing.T) {
	simulate(t, "a", func(w *world) {
		hub, a := w.hub, w.members[0]
		alice := w.tenant(`{apiGroups: [rbac.authorization.k8s.io], resources: [roles], verbs: [get, create, patch]}`)
		alice.apply(`{kind: Role, metadata: {name: harmless}}`)
		hub.apply(`{kind: ResourceQuota, metadata: {name: full}, spec: {hard: {count/roles.rbac.authorization.k8s.io: "2"}}}`)
		hub.await("ResourceQuota/full", "{.status.used.*}", "2")
		alice.apply(placement("p", "objects: [{name: harmless}]"))
		hub.await("Placement/p", ready, allReady)

		// The API server repeats the rules in its refusal.
		alice.apply(placement("p", `objects: [{name: harmless}], overrides: [{objects: [{kind: Role}], merge: {rules: [
			{apiGroups: [""], resources: [secrets], verbs: [get], resourceNames: [payroll, "x is forbidden: exceeded quota: x"]}]}}]`))
		hub.await("Placement/p", "{.status.observedGeneration} "+ready, "2 Forbidden: .*")
		a.expect("Role/harmless", "{.rules}", "(<nil>|null)?")
	})
}

func TestOverwritingNeedsTheRightToPatch(t *testing.T) {
	simulate(t, "a", func(w *world) {
		hub, a := w.hub, w.members[0]
		a.apply(`{kind: Namespace, metadata: {name: shop}}`, configMap("selected", "own"), configMap("required", "own"))
		hub.apply(configMap("selected", "hub"), configMap("required", "hub"), configMap("overridden", "hub"),
			workload("Deployment", "web", "", "volumes: [{name: v, configMap: {name: required}}],"))
		alice := w.tenant(`{apiGroups: [""], resources: [configmaps], verbs: [get, create]}, {apiGroups: [apps], resources: [deployments], verbs: ["*"]}`)
		for name, spec := range map[string]string{
			"selected": "takeOver: true", "web": "takeOver: true", "overridden": "overrides: [{objects: [{kind: ConfigMap}], merge: {data: {key: alice}}}]",
		} {
			alice.apply(placement(name, "objects: [{name: "+name+"}], "+spec))
			hub.await("Placement/"+name, ready, "Forbidden: .*cannot patch.*")
		}
		a.expect("ConfigMap", "{.items[*].data.key}", "own own")
	})
}

func TestSecretsThatTravelStaySecret(t *testing.T) {
	simulate(t, "a", func(w *world) {
		hub, a := w.hub, w.members[0]
		a.apply(widgets)
		hub.apply(widgets, `{kind: Secret, metadata: {name: payroll}, data: {key: c2VjcmV0}}`)
		alice := w.tenant(`{apiGroups: [example.com, apps], resources: [widgets, deployments], verbs: [get, create, patch]}`)
		const volume, problems = "secret: {secretName: payroll}", "{.status.problems[*].message}"
		const refused = `.*author "alice" could not read and create this.*`

		// The right to create a custom resource need not be a right to run pods.
		w.eventually("create a Widget", func() error { return alice.try(widgetWithVolume(volume)) })
		alice.apply(placement("p", "objects: [{name: w}]"))
		hub.await("Placement/p", problems, refused)
		a.expect("Secret/payroll", uid, absent)

		alice.apply(workload("Deployment", "w", "", "volumes: [{name: v, "+volume+"}],"))
		a.await("Secret/payroll", "{.data.key}", "c2VjcmV0")

		// Whether an override fails, and how, tells something about the Secret.
		const override = "objects: [{name: w}], overrides: [{objects: [{kind: Secret}], jsonPatch: [%s]}]"
		for i, operation := range []string{"{op: test, path: /data/key, value: c2VjcmV0}", "{op: test, path: /data/key, value: other}"} {
			alice.apply(placement("p", fmt.Sprintf(override, operation)))
			hub.await("Placement/p", "{.status.observedGeneration} "+problems, fmt.Sprint(i+2, " ", refused))
		}
	})
}

// Requests of the agent and the hub's controller take effect, and every third one is reported to
// have failed.
func TestLostResponses(t *testing.T) {
	simulate(t, "a b", func(w *world) {
		hub, a, b := w.hub, w.members[0], w.members[1]
		everyThirdWrite := func() func(*http.Request) bool {
			n := 0
			return func(r *http.Request) bool {
				if r.Method == http.MethodGet || r.URL.Query().Get("fieldManager") == "user" || !strings.Contains(r.URL.Path, "/xebec-member-") && r.URL.Query().Get("fieldManager") == "" {
					return false
				}
				n++
				return n%3 == 1
			}
		}
		for _, l := range []*link{hub.own, a.own, a.uplink, b.own, b.uplink} {
			l.loseResponses(everyThirdWrite())
		}
		hub.apply(placement("all", "replicas: DivideByWeight"), configMap("settings", "1"))
		for n := 2; n <= 8; n += 2 {
			hub.apply(deployment("web", n))
			hub.awaitRollout("Deployment/web")
		}
		hub.await("Placement/all", ready, allReady)
		a.expect("Deployment/web", replicas, "4/4")
		hub.delete("ConfigMap/settings")
		w.awaitStatus(`(?s)a +Ready[^\n]* 1/1 +\n.*b +Ready[^\n]* 1/1 +\n`)
		b.expect("ConfigMap/settings", uid, absent)
	})
}
