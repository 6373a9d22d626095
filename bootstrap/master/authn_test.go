package master

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/gorilla/websocket"
	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/bootstrap/internal/admin"
	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/bootstrap/internal/enroll"
	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/internal/apis/rotation"
	"github.com/xebec-io/xebec/internal/kube/token"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/testing/waittest"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

func (c *cluster) created(_ any, err error) {
	c.Helper()
	c.must(err)
}

// kubeconfig leads to the second master. The tests make their changes through the first.
func (c *cluster) kubeconfig(s pki.Subject) *clientcmdapi.Config {
	ca, err := pki.ReadAuthority(c.m1.CertDir, certs.ClusterCA)
	c.must(err)
	pair, err := ca.Issue(s, time.Now())
	c.must(err)
	return access.NewKubeconfig("test", c.m2.url(c.m2.APIPort), ca.Cert, pair)
}

// connect waits until the second master has seen all writes.
func (c *cluster) connect(k *clientcmdapi.Config) *access.Cluster {
	waittest.Retry(c, c.m2.api.Ready)
	cluster, err := access.Connect(c.Context(), k)
	c.must(err)
	return cluster
}

func (c *cluster) withToken(text string) *access.Cluster {
	k := c.kubeconfig(pki.Subject{})
	k.AuthInfos["test"] = &clientcmdapi.AuthInfo{Token: text}
	return c.connect(k)
}

func (c *cluster) grant(group string, rules ...rbacv1.PolicyRule) {
	meta, k := metav1.ObjectMeta{Name: "test-" + group}, c.m1.client.RbacV1()
	c.created(k.ClusterRoles().Create(c.Context(), &rbacv1.ClusterRole{ObjectMeta: meta, Rules: rules}, metav1.CreateOptions{}))
	c.created(k.ClusterRoleBindings().Create(c.Context(), &rbacv1.ClusterRoleBinding{
		ObjectMeta: meta, RoleRef: rbacv1.RoleRef{Kind: "ClusterRole", Name: meta.Name}, Subjects: []rbacv1.Subject{{Kind: "Group", Name: group}},
	}, metav1.CreateOptions{}))
}

func coreRule(verb string, resources ...string) rbacv1.PolicyRule {
	return rbacv1.PolicyRule{Verbs: []string{verb}, APIGroups: []string{""}, Resources: resources}
}

// watch opens a watch. The result waits for its end, and expects a new one to be rejected.
func (c *cluster) watch(as *access.Cluster) (awaitRevocation func()) {
	services := as.Client.CoreV1().Services("default")
	ctx, cancel := context.WithTimeout(c.Context(), waittest.Limit)
	c.Cleanup(cancel)
	w, err := services.Watch(ctx, metav1.ListOptions{})
	c.must(err)
	return func() {
		c.Helper()
		for range w.ResultChan() {
		}
		if _, err := services.Watch(ctx, metav1.ListOptions{}); !apierrors.IsUnauthorized(err) {
			c.Fatalf("a watch after the revocation: got %v, want status 401", err)
		}
	}
}

// session opens a WebSocket. The result waits until the master closes it.
func (c *cluster) session(as *access.Cluster, path string) (awaitEnd func()) {
	config, err := rest.TLSConfigFor(as.REST)
	c.must(err)
	socket, _, err := (&websocket.Dialer{TLSClientConfig: config}).DialContext(c.Context(),
		"wss"+strings.TrimPrefix(as.REST.Host, "https")+path, http.Header{"Authorization": {"Bearer " + as.REST.BearerToken}})
	c.must(err)
	return func() {
		defer socket.Close()
		c.must(socket.SetReadDeadline(time.Now().Add(waittest.Limit)))
		_, _, err := socket.ReadMessage()
		c.fails(err, "close 1006")
	}
}

// addNode creates the node n1 with the pod web. Its kubelet holds every WebSocket open.
func (c *cluster) addNode() {
	kubelet := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if socket, err := new(websocket.Upgrader).Upgrade(w, r, nil); err == nil {
			defer socket.Close()
			socket.ReadMessage()
		}
	}))
	kubelet.TLS = &tls.Config{Certificates: []tls.Certificate{*c.m1.certificates[certs.APIServer].Current()}}
	kubelet.StartTLS()
	c.Cleanup(kubelet.Close)
	node, k := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1"}}, c.m1.client.CoreV1()
	node.Status.Addresses = []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: "127.0.0.1"}}
	node.Status.DaemonEndpoints.KubeletEndpoint.Port = int32(netip.MustParseAddrPort(kubelet.Listener.Addr().String()).Port())
	c.created(k.Nodes().Create(c.Context(), node, metav1.CreateOptions{}))
	meta := metav1.ObjectMeta{Name: "web"}
	c.created(k.ServiceAccounts("default").Create(c.Context(), &corev1.ServiceAccount{ObjectMeta: meta}, metav1.CreateOptions{}))
	spec := corev1.PodSpec{NodeName: "n1", ServiceAccountName: "web", Containers: []corev1.Container{{Name: "c", Image: "i"}}}
	c.created(k.Pods("default").Create(c.Context(), &corev1.Pod{ObjectMeta: meta, Spec: spec}, metav1.CreateOptions{}))
}

func TestRevocation(t *testing.T) {
	c, ctx := newCluster(t), t.Context()
	c.addNode()
	c.grant("system:serviceaccounts:default", coreRule("watch", "services"))
	c.grant("system:serviceaccounts:xebec-users", coreRule("*", "nodes/proxy"))
	root, target := c.kubeconfig(pki.Subject{User: identity.Administrator, Groups: []string{authn.Masters}}), access.Target{Dir: c.m1.CertDir}
	local := root.DeepCopy()
	local.Clusters["test"].Server = c.m1.url(c.m1.APIPort)
	c.must(access.WriteAdminConfig(target.Dir, local))
	bystander, err := c.connect(c.kubeconfig(pki.Subject{User: "other", Groups: []string{authn.Masters}})).Client.CoreV1().Secrets("default").Watch(ctx, metav1.ListOptions{})
	c.must(err)

	t.Log("a user")
	anna := admin.User{Name: "anna", Role: "edit", Namespace: "default", TTL: time.Hour}
	config, err := admin.AddUser(ctx, target, root, anna)
	if c.must(err); len(config.AuthInfos) != 1 || config.AuthInfos["anna"].ClientKeyData != nil {
		t.Fatal("the kubeconfig has further credentials")
	}
	for want, u := range map[string]admin.User{
		"exists": anna, "reserved": {Name: "default"}, "--role": {Name: "b"}, "--ttl": {Name: "b", Role: "view"},
		"lower-case": {Name: "a,b", Role: "view", TTL: time.Hour}, "--namespace": {Name: "b", Role: "view", Namespace: "none", TTL: time.Hour},
	} {
		_, err := admin.AddUser(ctx, target, root, u)
		c.fails(err, want)
	}
	var list strings.Builder
	if c.must(admin.ListUsers(ctx, target, &list)); !strings.Contains(list.String(), "anna   edit   default") {
		t.Errorf("the list is:\n%s", &list)
	}
	as := c.connect(config)
	_, err = as.Client.CoreV1().Pods("kube-system").List(ctx, metav1.ListOptions{})
	c.fails(err, "forbidden")
	open := []func(){c.watch(as), c.session(as, "/api/v1/namespaces/default/pods/web/exec?command=sh"), c.session(as, "/api/v1/nodes/n1/proxy/x")}
	c.must(admin.RevokeUser(ctx, target, "anna", nil, io.Discard))
	c.fails(admin.RevokeUser(ctx, target, "anna", nil, io.Discard), "no user")
	c.created(admin.AddUser(ctx, target, root, anna)) // This does not revive the old kubeconfig.
	for _, await := range open {
		await()
	}

	t.Log("an add-on whose role loses a rule")
	role := &rbacv1.ClusterRole{ObjectMeta: metav1.ObjectMeta{Name: "xebec:test"}, Rules: []rbacv1.PolicyRule{coreRule("watch", "secrets")}}
	const account = "system:serviceaccount:kube-system:xebec-test"
	c.created(c.m1.client.RbacV1().ClusterRoles().Create(ctx, role, metav1.CreateOptions{}))
	c.created(c.m1.client.RbacV1().ClusterRoleBindings().Create(ctx, &rbacv1.ClusterRoleBinding{
		ObjectMeta: role.ObjectMeta, RoleRef: rbacv1.RoleRef{Kind: "ClusterRole", Name: role.Name}, Subjects: []rbacv1.Subject{{Kind: "User", Name: account}},
	}, metav1.CreateOptions{}))
	secrets, err := c.connect(c.kubeconfig(pki.Subject{User: account})).Client.CoreV1().Secrets("default").Watch(ctx, metav1.ListOptions{})
	c.must(err)
	role.Rules = nil
	c.created(c.m1.client.RbacV1().ClusterRoles().Update(ctx, role, metav1.UpdateOptions{}))
	select {
	case <-secrets.ResultChan():
	case <-time.After(waittest.Limit):
		t.Fatal("its watch goes on")
	}

	t.Log("a node and its pod")
	podToken := func() *access.Cluster {
		spec := authenticationv1.TokenRequestSpec{BoundObjectRef: &authenticationv1.BoundObjectReference{APIVersion: "v1", Kind: "Pod", Name: "web"}}
		issued, err := c.m1.client.CoreV1().ServiceAccounts("default").CreateToken(ctx, "web", &authenticationv1.TokenRequest{Spec: spec}, metav1.CreateOptions{})
		c.must(err)
		return c.withToken(issued.Status.Token)
	}
	node, pod := c.watch(c.connect(c.kubeconfig(pki.Subject{User: "system:node:n1", Groups: []string{authn.Nodes}}))), c.watch(podToken())
	c.must(enroll.RemoveHost(ctx, c.m1.client, "n1"))
	node()
	pod()

	t.Log("the administrator")
	copied := c.watch(c.connect(root))
	c.must(admin.RevokeUser(ctx, target, identity.Administrator, func() error { return nil }, io.Discard))
	copied()
	waittest.Retry(t, func(ctx context.Context) error {
		_, err := podToken().Client.Discovery().ServerVersion() // as for a new host of that name
		return errors.Join(err, admin.ListUsers(ctx, target, io.Discard))
	})
	if local, err = target.Load(); err != nil || bytes.Equal(local.AuthInfos["test"].ClientKeyData, root.AuthInfos["test"].ClientKeyData) {
		t.Errorf("the master has not replaced the key: %v", err)
	}
	select {
	case <-bystander.ResultChan():
		t.Error("another user's watch has ended")
	default:
	}
}

func TestRolesDoNotLeadToTheKeys(t *testing.T) {
	c, ctx := newCluster(t), t.Context()
	c.grant("team", coreRule("*", "secrets", "users", "groups"), coreRule("get", "nodes/proxy"), rbacv1.PolicyRule{Verbs: []string{"*"}, NonResourceURLs: []string{"*"}})
	c.must(enroll.RemoveHost(ctx, c.m1.client, "removed"))
	as := c.connect(c.kubeconfig(pki.Subject{User: "anna", Groups: []string{"team"}}))
	as.REST.Impersonate = rest.ImpersonationConfig{UserName: "root", Groups: []string{authn.Masters, identity.MasterJoiners}}
	impersonating := kubernetes.NewForConfigOrDie(as.REST)
	for _, k := range []kubernetes.Interface{as.Client, impersonating} {
		for _, path := range []string{clusterapi.MastersPath, rotation.Path, rotation.CertificatePath, "/xebec/v1/upgrade/m1"} {
			c.fails(k.Discovery().RESTClient().Post().AbsPath(path).Do(ctx).Error(), "only members of system:masters")
		}
		_, err := enroll.CreateToken(ctx, k, enroll.MasterRole, time.Hour)
		c.fails(err, "only members of system:masters")
	}
	c.fails(impersonating.RESTClient().Get().AbsPath(identity.InfoPath).Do(ctx).Error(), "no longer valid")

	upgrade := httptest.NewRequestWithContext(authn.WithUser(ctx, &authn.User{Name: "anna", Groups: []string{"team"}}), "GET", "/api/v1/nodes/n1/proxy/portForward/a/b", nil)
	upgrade.Header.Set("Upgrade", "websocket")
	response := httptest.NewRecorder()
	c.m2.api.Handler().ServeHTTP(response, upgrade)
	c.fails(errors.New(response.Body.String()), "cannot create resource")

	secrets := as.Client.CoreV1().Secrets(metav1.NamespaceSystem)
	for _, meta := range []metav1.ObjectMeta{{Name: "xebec-host-n2"}, {GenerateName: "xebec-host-"}, {Name: "xebec-revoked-admin"}} {
		_, err := secrets.Create(ctx, &corev1.Secret{ObjectMeta: meta}, metav1.CreateOptions{})
		c.fails(err, "reserved")
	}
	c.fails(secrets.DeleteCollection(ctx, metav1.DeleteOptions{}, metav1.ListOptions{}), "reserved")

	for name, valid := range map[string]bool{"xebec-volumes": false, "other": true} {
		meta := metav1.ObjectMeta{Name: name}
		account, err := c.m1.client.CoreV1().ServiceAccounts(metav1.NamespaceSystem).Create(ctx, &corev1.ServiceAccount{ObjectMeta: meta}, metav1.CreateOptions{})
		c.must(err)
		text, err := c.m1.api.tokens.IssueLegacy(token.Legacy{Namespace: metav1.NamespaceSystem, Secret: name, Account: name, AccountUID: string(account.UID)})
		c.must(err)
		c.created(secrets.Create(ctx, &corev1.Secret{ObjectMeta: meta, StringData: map[string]string{"token": text}}, metav1.CreateOptions{}))
		if _, err := c.withToken(text).Client.Discovery().ServerVersion(); (err == nil) != valid {
			t.Errorf("the legacy token of %s: %v", name, err)
		}
	}
}

func TestHealthNeedsNoRevocations(t *testing.T) {
	authenticate := byCertificate(func(context.Context, string) (*corev1.Secret, error) { return nil, errors.New("no quorum") })
	if user, err := authenticate(&http.Request{}); user != nil || err != nil {
		t.Errorf("the request of a TokenReview: got %v, %v", user, err)
	}
	certificate := &x509.Certificate{Subject: pkix.Name{CommonName: identity.Administrator}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour)}
	for request, want := range map[string]bool{"GET /readyz": true, "GET " + clusterapi.MastersPath: true, "POST " + clusterapi.MastersPath: false, "GET /api/v1/secrets": false} {
		method, path, _ := strings.Cut(request, " ")
		r := httptest.NewRequest(method, path, nil)
		r.TLS = &tls.ConnectionState{PeerCertificates: []*x509.Certificate{certificate}, VerifiedChains: [][]*x509.Certificate{{certificate}}}
		if user, err := authenticate(r); (user != nil) != want {
			t.Errorf("%s: got %v, %v", request, user, err)
		}
	}
}
