package logs

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/aggregation"
	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/webhook"
	"github.com/xebec-io/xebec/client"
	"github.com/xebec-io/xebec/internal/apis/logsapi"
	"github.com/xebec-io/xebec/internal/kube/hollow"
	"github.com/xebec-io/xebec/internal/logdir"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/testing/porttest"
	"github.com/xebec-io/xebec/internal/wait"
)

const limit = 2 * time.Minute

var create = metav1.CreateOptions{}

// cluster is a master and the add-on's pods on the nodes n1 and n2, on loopback. The pod on n2 is not
// confined, as during an upgrade. A user's token is their name.
type cluster struct {
	*testing.T
	api    *apitest.Server
	dir    string
	port   string // of the pods
	master string
	stop   map[int]func()
}

func must[T any](_ T, err error) {
	if err != nil {
		panic(err)
	}
}

func startCluster(t *testing.T) *cluster {
	c := &cluster{T: t, dir: t.TempDir(), port: strings.TrimPrefix(porttest.Reserve(t), "127.0.0.1:"), stop: map[int]func(){}}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(0, err)
	c.master = listener.Addr().String()
	ca, err := pki.NewAuthority("proxy", time.Now())
	must(0, err)
	pair, err := ca.Issue(pki.Subject{User: aggregation.User}, time.Now())
	must(0, err)
	proxy, err := pair.TLS()
	must(0, err)
	port, err := strconv.Atoi(c.port)
	must(0, err)
	c.api = apitest.Start(t, func(config *apiserver.Config) {
		config.Identity = &aggregation.Identity{Certificate: proxy, Authority: ca.Cert, Clients: ca.Cert}
		config.LocalService = func(context.Context, webhook.Service) (string, error) { return c.master, nil }
		config.Authenticate = authn.Union(authn.InProcess, func(r *http.Request) (*authn.User, error) {
			user := &authn.User{Name: strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")}
			if user.Name == "admin" {
				user.Groups = []string{authn.Masters}
			}
			return user, nil
		})
	})
	ctx, core := t.Context(), c.api.CoreV1()
	must(core.Secrets("default").Create(ctx, &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: name + "-tls"}}, create))
	must(c.api.Discovery().RESTClient().Post().AbsPath("/apis/apiregistration.k8s.io/v1/apiservices").SetHeader("Content-Type", "application/yaml").Body(fmt.Appendf(nil,
		"metadata: {name: %s}\nspec: {group: logs.xebec.io, version: v1alpha1, groupPriorityMinimum: 1, versionPriority: 1, service: {namespace: default, name: %s}}", apiService, name)).DoRaw(ctx))
	c.background(0, func(ctx context.Context) error {
		return RunSearch(ctx, SearchConfig{API: c.api.Rest, Namespace: "default", Listener: listener, Logger: slog.New(slog.NewTextHandler(c.Output(), nil))})
	})
	// A simulated node has no logs, and is never reported as missing.
	must(core.Nodes().Create(ctx, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "hollow", Labels: map[string]string{hollow.Label: "true"}}}, create))
	for n := 1; n <= 2; n++ {
		node := fmt.Sprint("n", n)
		must(core.Nodes().Create(ctx, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: node}}, create))
		pod := &corev1.Pod{
			ObjectMeta: metav1.ObjectMeta{Name: node, Labels: map[string]string{"app.kubernetes.io/name": name}},
			Spec:       corev1.PodSpec{NodeName: node, Containers: []corev1.Container{{Name: "logs", Image: "xebec", Ports: []corev1.ContainerPort{{Name: "https", ContainerPort: int32(port)}}}}},
		}
		must(core.Pods("default").Create(ctx, pod, create))
		pod.Status.PodIP = fmt.Sprint("127.0.0.", n)
		must(core.Pods("default").UpdateStatus(ctx, pod, metav1.UpdateOptions{}))
		c.start(n)
	}
	t.Cleanup(func() {
		for _, stop := range c.stop {
			stop()
		}
	})
	return c
}

func (c *cluster) start(n int) {
	node := fmt.Sprint("n", n)
	api := client.InProcess(c.api.Handler(), &authn.User{
		Name: "system:serviceaccount:default:" + name, Groups: []string{authn.Masters}, Extra: map[string][]string{"authentication.kubernetes.io/node-name": {node}},
	})
	c.background(n, func(ctx context.Context) error {
		return Run(ctx, Config{
			API: api, Confined: n == 1, Namespace: "default", Node: node, Address: net.JoinHostPort(fmt.Sprint("127.0.0.", n), c.port), MetricsAddress: "127.0.0.1:0",
			PodLogsDir: filepath.Join(c.dir, node), DataDir: filepath.Join(c.dir, node+"-data"), MaxBytes: 1 << 30, MaxAge: 24 * time.Hour,
			Logger: slog.New(slog.NewTextHandler(c.Output(), nil)),
		})
	})
}

func (c *cluster) background(n int, run func(context.Context) error) {
	ctx, cancel := context.WithCancel(c.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := run(ctx); err != nil {
			c.Errorf("part %d ended with: %v", n, err)
		}
	})
	c.stop[n] = func() {
		cancel()
		running.Wait()
	}
}

// write appends a line to the log in a directory such as "n1/NAMESPACE_POD_UID/CONTAINER".
func (c *cluster) write(dir string, at time.Time, text string) {
	dir = filepath.Join(c.dir, dir)
	must(0, os.MkdirAll(dir, 0o755))
	must(0, logdir.WriteLabels(filepath.Dir(dir), map[string]string{"app": filepath.Base(dir)}))
	f, err := os.OpenFile(dir+"/0.log", os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	must(0, err)
	defer f.Close()
	must(fmt.Fprintf(f, "%s stdout F %s\n", at.UTC().Format(time.RFC3339Nano), text))
}

func (c *cluster) config(user string) *rest.Config {
	return &rest.Config{Host: "https://" + c.master, BearerToken: user, TLSClientConfig: rest.TLSClientConfig{Insecure: true}}
}

func (c *cluster) client(user string) *logsapi.Client {
	client, err := logsapi.New(c.config(user))
	must(0, err)
	return client
}

// expect waits until a search gives a result: the texts, then the missing nodes, or the error.
func (c *cluster) expect(user string, q logsapi.Query, want string) {
	c.Helper()
	err := wait.Until(c.Context(), limit, func(ctx context.Context) error {
		var got []string
		missing, err := c.client(user).Search(ctx, q, func(l logsapi.Line) error {
			got = append(got, l.Text)
			return nil
		})
		for _, m := range missing {
			got = append(got, "missing:"+m.Node)
		}
		if err != nil {
			got = append(got, err.Error())
		}
		if strings.Join(got, " ") != want {
			return fmt.Errorf("%s, %+v: got %q (%v), want %q", user, q, got, missing, want)
		}
		return nil
	})
	if err != nil {
		c.Fatal(err)
	}
}

func (c *cluster) grant(user, namespace, verb, resource string, names ...string) {
	meta, rbac := metav1.ObjectMeta{Name: user}, c.api.RbacV1()
	rules := []rbacv1.PolicyRule{{APIGroups: []string{""}, Verbs: []string{verb}, Resources: []string{resource}, ResourceNames: names}}
	must(rbac.ClusterRoles().Create(c.Context(), &rbacv1.ClusterRole{ObjectMeta: meta, Rules: rules}, create))
	role, subjects := rbacv1.RoleRef{Kind: "ClusterRole", Name: user}, []rbacv1.Subject{{Kind: "User", Name: user}}
	if namespace == "" {
		must(rbac.ClusterRoleBindings().Create(c.Context(), &rbacv1.ClusterRoleBinding{ObjectMeta: meta, RoleRef: role, Subjects: subjects}, create))
	} else {
		must(rbac.RoleBindings(namespace).Create(c.Context(), &rbacv1.RoleBinding{ObjectMeta: meta, RoleRef: role, Subjects: subjects}, create))
	}
}

// None of the pods whose logs these tests read exists in the API, as after their deletion.
func TestSearchAndPermissions(t *testing.T) {
	c := startCluster(t)
	must(c.api.CoreV1().Namespaces().Create(t.Context(), &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop"}}, create))
	c.grant("dev", "shop", "get", "pods/log")
	c.grant("one-pod", "shop", "get", "pods/log", "db")
	c.grant("all-pods", "", "get", "pods/log")
	c.grant("events", "shop", "list", "events")
	c.grant("nodes", "", "get", "nodes/log")
	now := time.Now()
	c.write("n1/shop_earlier_u0/web", now.Add(-time.Hour), "earlier")
	c.write("n2/shop_web_u1/web", now, "a")
	c.write("n1/shop_db_u2/db", now.Add(1), "b\xff")
	c.write("n2/shop_web_u1/web", now.Add(2), `{"level":"error"}`)
	c.write("n1/default_other_u3/web", now.Add(3), "other")
	c.write("n2/"+logdir.System+"/m1/master", now, "master")
	for _, namespace := range []string{"shop", "default"} {
		must(c.api.CoreV1().Events(namespace).Create(t.Context(), &corev1.Event{
			ObjectMeta: metav1.ObjectMeta{Name: "e"}, InvolvedObject: corev1.ObjectReference{Kind: "Pod", Namespace: namespace, Name: "web"}, Message: "<" + namespace + ">",
		}, create))
	}
	e, err := c.api.CoreV1().Events("shop").Get(t.Context(), "e", metav1.GetOptions{})
	must(0, err)
	event := `{"type":"","reason":"","kind":"Pod","name":"web","message":"<shop>","count":1,"reporter":"","uid":"` + string(e.UID) + `"}`

	type q = logsapi.Query
	const shop = "a b\xff {\"level\":\"error\"}"
	c.expect("admin", q{}, "earlier "+shop+" other")
	c.expect("admin", q{Source: logsapi.Events, Grep: "<shop>"}, event)
	c.expect("admin", q{Tail: 2}, `{"level":"error"} other`)
	c.expect("admin", q{Since: now.Add(1), Until: now.Add(2)}, "b\xff")
	c.expect("admin", q{Selector: "app=web", Node: "n1"}, "earlier other")
	c.expect("admin", q{Grep: "level", Before: 5, After: 5}, `a {"level":"error"}`)
	c.expect("admin", q{Grep: "level", Before: 1, Tail: 9}, `a {"level":"error"}`)
	c.expect("admin", q{Grep: "e", Also: []string{"r"}, Exclude: []string{"level"}, AnyPod: []string{"web", "other"}}, "other")
	c.expect("admin", q{Grep: "\xff"}, "b\xff")
	c.expect("admin", q{Fields: []string{"level=error"}}, `{"level":"error"}`)
	c.expect("admin", q{Node: "n3"}, "missing:n3")
	c.expect("admin", q{Grep: strings.Repeat(".{1000}", 3), Regexp: true}, "the regular expression is too complex (about 6001 instructions, limit 2000): use fewer or smaller repetitions")

	c.expect("admin", q{Container: strings.Repeat("c", 20_000)}, "the search has more than 16 KiB of parameters: use fewer or shorter ones")

	c.expect("dev", q{}, shop)
	c.expect("dev", q{Namespace: "shop"}, shop)
	c.expect("dev", q{Namespace: "default"}, `user "dev" cannot get resource "pods/log" in the namespace "default"`)
	c.expect("dev", q{Source: logsapi.Events}, `user "dev" cannot list resource "events" in any namespace`)
	c.expect("one-pod", q{Pod: "db"}, "b\xff")
	c.expect("one-pod", q{}, `user "one-pod" cannot get resource "pods/log" in any namespace`)
	c.expect("all-pods", q{}, "earlier "+shop+" other")
	c.expect("all-pods", q{Source: logsapi.System}, `user "all-pods" cannot get resource "nodes/log" at the cluster scope`)
	c.expect("events", q{Source: logsapi.Events}, event)
	c.expect("nodes", q{Source: logsapi.System, Node: "m1"}, "master")
	c.expect("nodes", q{}, `user "nodes" cannot get resource "pods/log" in any namespace`)

	client, err := rest.HTTPClientFor(c.config("admin"))
	must(0, err)
	for pod, want := range map[string]int{"127.0.0.1": http.StatusUnauthorized, "127.0.0.2": http.StatusForbidden} {
		response, err := client.Post("https://"+pod+":"+c.port+"/node", "application/json", strings.NewReader(`{"source":"containers","scope":{"All":true}}`))
		must(0, err)
		if response.Body.Close(); response.StatusCode != want {
			t.Errorf("the path for the masters answered a user with %s", response.Status)
		}
	}

	// The other node takes over, and stores the Event again. It is found once, also after its deletion.
	lease, err := c.api.CoordinationV1().Leases("default").Get(t.Context(), name, metav1.GetOptions{})
	must(0, err)
	leader := int((*lease.Spec.HolderIdentity)[1] - '0')
	c.stop[1]()
	c.stop[2]()
	c.start(3 - leader)
	must(0, wait.Until(t.Context(), limit, func(ctx context.Context) error {
		lease, err := c.api.CoordinationV1().Leases("default").Get(ctx, name, metav1.GetOptions{})
		if err == nil && *lease.Spec.HolderIdentity != fmt.Sprint("n", 3-leader) {
			err = fmt.Errorf("the holder is %q", *lease.Spec.HolderIdentity)
		}
		return err
	}))
	c.start(leader)
	e.Count, e.LastTimestamp = 2, metav1.NewTime(now.Add(30*time.Second))
	later := e.DeepCopy()
	later.Name, later.ResourceVersion, later.UID = "later", "", ""
	later, err = c.api.CoreV1().Events("shop").Create(t.Context(), later, create)
	must(0, err)
	both := event + " " + strings.NewReplacer(`"count":1`, `"count":2`, string(e.UID), string(later.UID)).Replace(event)
	c.expect("events", q{Source: logsapi.Events}, both)
	must(0, c.api.CoreV1().Events("shop").Delete(t.Context(), "e", metav1.DeleteOptions{}))
	c.expect("events", q{Source: logsapi.Events}, both)
}

func TestFollowAcrossANodesOutage(t *testing.T) {
	c := startCluster(t)
	write := func(node, text string) { c.write(node+"/default_"+node+"_u/c", time.Now(), text) }
	write("n1", "a")
	write("n2", "b")
	c.expect("admin", logsapi.Query{}, "a b")

	ctx, cancel := context.WithTimeout(t.Context(), 2*limit)
	var followers sync.WaitGroup
	defer followers.Wait()
	defer cancel()
	// follow returns a function that expects the next things to be received.
	follow := func() func(...string) {
		received := make(chan string, 100)
		note := func(s string) error {
			received <- s
			return nil
		}
		followers.Go(func() {
			defer close(received)
			_ = note(fmt.Sprint(c.client("admin").Follow(ctx, logsapi.Query{Tail: 1}, logsapi.Handler{
				Line:     func(l logsapi.Line) error { return note(l.Text) },
				Missing:  func(m logsapi.Missing) error { return note("missing:" + m.Node) },
				CaughtUp: func() error { return note("live") },
			})))
		})
		return func(want ...string) {
			t.Helper()
			var got []string
			for range want {
				got = append(got, <-received)
			}
			if !slices.Equal(got, want) {
				t.Fatalf("got %q, want %q", got, want)
			}
		}
	}
	first := follow()
	first("b", "live")
	write("n2", "c")
	first("c")
	c.stop[2]()
	first("missing:n2")
	c.expect("admin", logsapi.Query{}, "a missing:n2")
	second := follow()
	second("missing:n2", "a", "live")
	write("n2", "d")
	c.start(2)
	first("d")
	second("d")
	write("n1", "e")
	first("e")
	second("e")

	for range 14 {
		follow()("e", "live")
	}
	follow()("too many log searches are open: end one, or try again later")
}

func TestFollowEndsWithItsNamespace(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	namespaces, shop := c.api.CoreV1().Namespaces(), &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop"}}
	must(namespaces.Create(t.Context(), shop, create))
	c.grant("dev", "shop", "get", "pods/log")
	c.expect("dev", logsapi.Query{}, "")
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	err := c.client("dev").Follow(ctx, logsapi.Query{}, logsapi.Handler{CaughtUp: func() error {
		must(0, namespaces.Delete(ctx, "shop", metav1.DeleteOptions{}))
		deleted, err := namespaces.Get(ctx, "shop", metav1.GetOptions{})
		must(0, err)
		deleted.Spec.Finalizers = nil
		_, err = namespaces.Finalize(ctx, deleted, metav1.UpdateOptions{})
		return err
	}})
	if !strings.Contains(fmt.Sprint(err), "closed the connection") {
		t.Errorf("got %v", err)
	}
}

func TestFollowerHasEarlierLinesAroundAMatch(t *testing.T) {
	c := startCluster(t)
	write := func(texts ...string) {
		for _, text := range texts {
			c.write("n1/shop_web_u1/web", time.Now(), text)
		}
	}
	write("1", "2", "3")
	c.expect("admin", logsapi.Query{}, "1 2 3")
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	var got string
	err := c.client("admin").Follow(ctx, logsapi.Query{Grep: "!", Before: 2, After: 1}, logsapi.Handler{
		CaughtUp: func() error {
			write("!", "4")
			return nil
		},
		Line: func(l logsapi.Line) error {
			if got += l.Text; l.Text == "4" {
				cancel()
			}
			return nil
		},
	})
	if got != "23!4" {
		t.Errorf("got %q, %v", got, err)
	}
}
