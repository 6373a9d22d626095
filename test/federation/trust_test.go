package federation

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/addons/federation"
	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	api "github.com/xebec-io/xebec/internal/apis/federationapi"
)

// onHub returns the configuration of a client with the member's present token.
func (c *cluster) onHub() *rest.Config {
	return &rest.Config{Host: "http://hub", BearerToken: c.agentToken(), Transport: c.access().HubTransport}
}

func TestTheHubDecidesRanges(t *testing.T) {
	simulate(t, "", func(w *world) {
		ctx, hub, a := w.Context(), w.hub, w.newCluster("a")
		const services, pinned = "172.16.0.0/24", `{.status.properties[?(@.name=="pod-ranges.federation.xebec.io")].value}`
		join := func(pods, approved string) error {
			token, err := federation.Token(ctx, hub.access(), federation.TokenOptions{Name: "a", TTL: time.Hour, Ranges: api.ParseRanges(approved)})
			w.must(err)
			o := federation.JoinOptions{NoPods: true, PodRanges: api.ParseRanges(pods), ServiceRanges: api.ParseRanges(services)}
			return federation.Join(ctx, a.access(), token, o, io.Discard)
		}
		w.fails(join("198.51.100.0/24", ""), "outside those that the hub allows")
		w.must(federation.Init(ctx, hub.access(), federation.InitOptions{JoinOptions: hub.joinOptions(), AllowedRanges: api.ParseRanges("172.16.0.0/14")}, io.Discard))
		w.fails(join("172.20.0.0/16", ""), "token a --ranges 172.20.0.0/16,"+services)
		w.must(join("172.17.0.0/16", ""))

		client, err := api.NewClient(a.onHub())
		w.must(err)
		reports := client.Reports("xebec-member-a")
		_, err = reports.Patch(ctx, "agent", types.MergePatchType, []byte(`{"spec":{"ranges":{"pods":["172.18.0.0/16"]}}}`), metav1.PatchOptions{})
		w.must(err)
		w.eventually("the hub's answer", func() error {
			report, err := reports.Get(ctx, "agent", metav1.GetOptions{})
			w.must(err)
			return matches(report.Status.Refusal, "not one that it joined with")
		})
		w.fails(join("172.19.0.0/16", "172.20.0.0/16"), "not one of those approved")
		hub.expect("ClusterProfile/a", pinned, "172.17.0.0/16")

		w.must(join("172.20.0.0/16", "172.20.0.0/16"))
		w.must(join("172.20.0.0/16", "")) // What a member has needs no approval.
		hub.expect("ClusterProfile/a", pinned, "172.20.0.0/16")
	})
}

func TestANewTokenReplacesCredentialAndKey(t *testing.T) {
	simulate(t, "a", func(w *world) {
		ctx, hub, a := w.Context(), w.hub, w.members[0]
		hub.apply(`{kind: Secret, metadata: {name: s}, data: {key: b25l}}`, deployment("web", 1), placement("all", ""))
		hub.await("Placement/all", ready+" {.status.clusters[0].objects}", allReady+" 2")
		const connected = `{.status.conditions[?(@.type=="ControlPlaneHealthy")].lastTransitionTime}`
		since, generation := hub.read("ClusterProfile/a", connected), a.read("Deployment/web", "{.metadata.generation}")
		key := func() string {
			secret, err := hub.core.CoreV1().Secrets("xebec-member-a").Get(ctx, "key", metav1.GetOptions{})
			w.must(err)
			return string(secret.Data["key"])
		}
		old, oldKey := w.newUser(a.onHub()), key()
		renew := func(days int64) error {
			request := &authenticationv1.TokenRequest{Spec: authenticationv1.TokenRequestSpec{ExpirationSeconds: new(days * 24 * 3600)}}
			_, err := old.core.CoreV1().ServiceAccounts("xebec-member-a").CreateToken(ctx, "agent", request, metav1.CreateOptions{})
			return err
		}
		w.must(renew(90))
		w.fails(renew(91), "at most 90 days")

		account, err := hub.core.CoreV1().ServiceAccounts("xebec-member-a").Get(ctx, "agent", metav1.GetOptions{})
		w.must(err)
		underWay := rest.CopyConfig(hub.config) // a request that has passed authentication
		underWay.Impersonate = rest.ImpersonationConfig{UserName: "system:serviceaccount:xebec-member-a:agent", UID: string(account.UID)}

		first, second := w.token("a"), w.token("a")
		w.fails(renew(90), "Unauthorized")
		old = w.newUser(underWay)
		w.fails(renew(90), "has been replaced")
		w.fails(federation.Join(ctx, a.access(), first, a.joinOptions(), io.Discard), "was revoked")
		w.must(federation.Join(ctx, a.access(), second, a.joinOptions(), io.Discard))
		if key() == oldKey {
			w.Error("the key was not replaced")
		}
		a.delete("Secret/s")
		a.await("Secret/s", "{.data.key}", "b25l")
		w.awaitStatus(`(?m)^a +Ready.* 2/2`)
		hub.expect("ClusterProfile/a", connected, since)
		a.expect("Deployment/web", "{.metadata.generation}", generation)

		hub.patch("ClusterProfile/a", "metadata: {annotations: null}") // as an earlier release left it
		w.awaitStatus("The credential of a is from a release")
	})
}

func TestALinkWritesOnlyTheLeaseOfItsNode(t *testing.T) {
	simulate(t, "", func(w *world) {
		create := func(name string, node ...string) error {
			config := rest.CopyConfig(w.hub.config)
			config.Impersonate = rest.ImpersonationConfig{UserName: "system:serviceaccount:xebec-mcs:xebec-link", Extra: map[string][]string{"authentication.kubernetes.io/node-name": node}}
			lease := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Name: name}}
			_, err := w.newUser(config).core.CoordinationV1().Leases("xebec-mcs").Create(w.Context(), lease, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
			return err
		}
		const refused = "only the Lease of its own node"
		w.eventually("the policy", func() error { return matches(fmt.Sprint(create("node-2", "node-1")), refused) })
		w.fails(create("node-1"), refused)
		w.must(create("node-1", "node-1"))
	})
}

func TestReferencesGiveAnAuthorNothingMore(t *testing.T) {
	simulate(t, "a", func(w *world) {
		hub, a := w.hub, w.members[0]
		const problems = "{.status.problems[*].message}"
		const rules = `{apiGroups: ["", apps, rbac.authorization.k8s.io], resources: [serviceaccounts, deployments, roles, rolebindings], verbs: [get, create, patch]}`
		alice := w.tenant(rules)

		hub.apply(`{kind: Secret, metadata: {name: payroll}}`)
		alice.apply(`{kind: ServiceAccount, metadata: {name: web}, imagePullSecrets: [{name: payroll}]}`, placement("pull", "objects: [{name: web}]"))
		hub.await("Placement/pull", problems, `.*author "alice" could not read and create this.*`)
		a.expect("Secret/payroll", uid, absent)
		alice.apply(workload("Deployment", "web", "", "serviceAccountName: web,"))
		a.await("Secret/payroll", "{.metadata.name}", "payroll")

		a.apply(`{kind: Role, metadata: {name: wider}, rules: [{apiGroups: [""], resources: [secrets], verbs: [get]}]}`)
		for _, name := range []string{"same", "wider"} {
			alice.apply(`{kind: Role, metadata: {name: ` + name + `}, rules: [` + rules + `]}`)
			w.eventually("bind the role", func() error {
				return alice.try(fmt.Sprintf(`{kind: RoleBinding, metadata: {name: %s}, subjects: [{kind: User, name: alice}],
  roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: %[1]s}}`, name))
			})
		}
		alice.apply(placement("roles", "objects: [{name: same}, {kind: RoleBinding, name: wider}]"))
		hub.await("Placement/roles", problems, ".*Role wider permits more than the hub's.*")
		a.await("RoleBinding", names, "same")
		w.tenant(rules + `, {apiGroups: [rbac.authorization.k8s.io], resources: [roles], verbs: [bind]}`)
		a.await("RoleBinding", names, "same wider")
	})
}

func TestTheAgentStaysOffWorkers(t *testing.T) {
	simulate(t, "a", func(w *world) {
		a := w.members[0]
		install := func(c federation.Cluster, want string) {
			w.must(federation.Join(w.Context(), c, "", federation.JoinOptions{}, io.Discard))
			d, err := a.core.AppsV1().Deployments(api.Namespace).Get(w.Context(), "agent", metav1.GetOptions{})
			w.must(err)
			w.must(matches(fmt.Sprintln(*d.Spec.Replicas, d.Spec.Template.Spec.ServiceAccountName, d.Spec.Template.Spec.NodeSelector), want))
		}
		install(a.access(), `1 agent map\[\]`)
		a.patch("Node/node-1", `metadata: {labels: {node-role.kubernetes.io/control-plane: "true"}}`)
		install(a.access(), "1 agent .*control-plane:true")

		// One master runs the agent, and another takes over.
		a.stopAgent()
		start := func(name string) (stop func()) {
			m := federation.Master{Cluster: a.access(), Name: name, Logger: w.log}
			m.Cluster.API = a.as("system:serviceaccount:xebec-federation:agent")
			return w.run(m.RunAgent)
		}
		stop := start("first")
		withMasters := a.access()
		withMasters.API = rest.CopyConfig(a.config)
		withMasters.API.Transport = roundTripper(func(r *http.Request) (*http.Response, error) {
			if r.URL.Path != clusterapi.MastersPath {
				return a.config.Transport.RoundTrip(r)
			}
			return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(`[{"report": {"components": [{"name": "federation-agent"}]}}]`))}, nil
		})
		install(withMasters, "0 default")
		start("second")
		stop()
		w.hub.apply(configMap("settings", "1"), placement("all", ""))
		a.await("ConfigMap/settings", "{.data.key}", "1")
	})
}
