package fairness

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	flowcontrolv1 "k8s.io/api/flowcontrol/v1"
	"k8s.io/apiserver/pkg/apis/flowcontrol/bootstrap"

	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/authz"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

func newGate(t testing.TB, seats int, describe func(*http.Request) Request) *Controller {
	t.Helper()
	g, err := New(Config{Seats: seats, Describe: describe, Logger: slog.New(slog.DiscardHandler), Metrics: prometheus.NewRegistry()})
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// The default flow schemas classify requests as they do in Kubernetes.
func TestChoice(t *testing.T) {
	rules := newGate(t, 600, nil).rules.Load()
	user := func(name string, groups ...string) *authn.User {
		return &authn.User{Name: name, Groups: append(groups, authn.Authenticated)}
	}
	kubelet := user("system:node:a", authn.Nodes)
	for _, tc := range []struct {
		a    authz.Attributes
		want string
	}{
		{authz.Attributes{User: user("root", authn.Masters), Verb: "list", Resource: "pods"}, "exempt"},
		{authz.Attributes{User: authn.Anonymous, Verb: "get", Path: "/readyz"}, "probes"},
		{authz.Attributes{User: user("system:kube-scheduler"), Verb: "update", Group: "coordination.k8s.io", Resource: "leases", Namespace: "kube-system"}, "system-leader-election"},
		{authz.Attributes{User: kubelet, Verb: "patch", Resource: "nodes", Subresource: "status", Name: "a"}, "system-node-high"},
		{authz.Attributes{User: kubelet, Verb: "update", Group: "coordination.k8s.io", Resource: "leases", Namespace: "kube-node-lease"}, "system-node-high"},
		{authz.Attributes{User: kubelet, Verb: "get", Resource: "secrets", Namespace: "default"}, "system-nodes"},
		{authz.Attributes{User: user("system:kube-controller-manager"), Verb: "list", Resource: "pods"}, "kube-controller-manager"},
		{authz.Attributes{User: user("system:serviceaccount:kube-system:coredns", authn.ServiceAccounts), Verb: "list", Resource: "services"}, "kube-system-service-accounts"},
		{authz.Attributes{User: user("system:serviceaccount:kube-systemic:x", authn.ServiceAccounts), Verb: "list", Resource: "services"}, "service-accounts"},
		{authz.Attributes{User: user("anna"), Verb: "list", Resource: "pods", Namespace: "default"}, "global-default"},
		{authz.Attributes{User: user("anna"), Verb: "get", Path: "/openapi/v3"}, "global-default"},
		{authz.Attributes{User: &authn.User{Name: "nobody"}, Verb: "get", Path: "/"}, "catch-all"},
	} {
		if got := rules.classify(&tc.a); got.Name != tc.want {
			t.Errorf("%s %s %s%s of %s goes by %s, want %s", tc.a.Verb, tc.a.Resource, tc.a.Subresource, tc.a.Path, tc.a.User.Name, got.Name, tc.want)
		}
	}
}

// byUser describes requests that carry their user's name.
func byUser(r *http.Request) Request {
	u := &authn.User{Name: r.Header.Get("User"), Groups: []string{authn.Authenticated}}
	return Request{Attributes: authz.Attributes{User: u, Verb: r.Header.Get("Verb"), Resource: "pods", Namespace: "default"}, Stream: r.Header.Get("Verb") == "watch"}
}

func request(user, verb string) *http.Request {
	r := httptest.NewRequest(http.MethodGet, "/", nil)
	r.Header.Set("User", user)
	r.Header.Set("Verb", verb)
	return r
}

// A client that floods the server is told to retry later. Other clients are unaffected.
func TestFlood(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		g := newGate(t, 20, byUser)
		handler := g.Limit(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { time.Sleep(10 * time.Millisecond) }))
		ctx, cancel := context.WithCancel(t.Context())
		var refused atomic.Int64
		var all sync.WaitGroup
		for range 2000 {
			all.Go(func() {
				for ctx.Err() == nil {
					w := httptest.NewRecorder()
					handler.ServeHTTP(w, request("greedy", "list"))
					if w.Code == http.StatusTooManyRequests {
						if refused.Add(1); w.Header().Get("Retry-After") == "" {
							t.Error("nobody says when to come back")
						}
						time.Sleep(time.Second)
					}
				}
			})
		}
		longest := time.Duration(0)
		for range 200 {
			began, w := time.Now(), httptest.NewRecorder()
			handler.ServeHTTP(w, request("modest", "list"))
			if w.Code != http.StatusOK {
				t.Fatalf("the modest client gets %d", w.Code)
			}
			longest = max(longest, time.Since(began))
			time.Sleep(5 * time.Millisecond)
		}
		if longest > 500*time.Millisecond { // the greedy one's own requests wait for seconds
			t.Errorf("the modest client waited %s for what takes 10 ms", longest)
		}
		if refused.Load() == 0 {
			t.Error("the greedy client was never refused")
		}
		cancel()
		all.Wait()
		for _, m := range g.levels {
			if running, waiting := m.load(); running+waiting > 0 {
				t.Errorf("%s: %d requests go on and %d wait, though all are over", m.spec.Name, running, waiting)
			}
		}
	})
}

// A watch releases its seat once it has started, and other streams never hold one.
func TestStreams(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		g := newGate(t, 1, byUser)
		ctx, cancel := context.WithCancel(t.Context())
		var begun atomic.Int64
		handler := g.Limit(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			begun.Add(1)
			WatchInitialized(r.Context())
			<-ctx.Done()
		}))
		var all sync.WaitGroup
		for i := range 100 {
			all.Go(func() { handler.ServeHTTP(httptest.NewRecorder(), request(fmt.Sprint("u", i), "watch")) })
		}
		synctest.Wait()
		if begun.Load() != 100 {
			t.Errorf("%d of 100 watches have begun", begun.Load())
		}
		cancel()
		all.Wait()
	})
}

// A queued request gives up when its client cancels, or after a timeout.
func TestWaitingEnds(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		g := newGate(t, 1, byUser)
		hold := make(chan struct{})
		handler := g.Limit(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-hold }))
		seats := g.rules.Load().classify(&authz.Attributes{User: &authn.User{Name: "a", Groups: []string{authn.Authenticated}}, Verb: "list", Resource: "pods"}).priorityLevel.current
		var all sync.WaitGroup
		for range seats {
			all.Go(func() { handler.ServeHTTP(httptest.NewRecorder(), request("a", "list")) })
		}
		synctest.Wait()
		began, w := time.Now(), httptest.NewRecorder()
		handler.ServeHTTP(w, request("b", "list"))
		if w.Code != http.StatusTooManyRequests || time.Since(began) != queueTimeout {
			t.Errorf("after %s: %d", time.Since(began), w.Code)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		began = time.Now()
		handler.ServeHTTP(httptest.NewRecorder(), request("b", "list").WithContext(ctx))
		if time.Since(began) != time.Second {
			t.Errorf("a request whose client is gone waits for %s", time.Since(began))
		}
		close(hold)
		all.Wait()
	})
}

// New objects take effect. The default objects apply without being stored.
func TestConfigure(t *testing.T) {
	g := newGate(t, 600, nil)
	before := g.levels["global-default"].level
	own := bootstrap.SuggestedFlowSchemaGlobalDefault.DeepCopy()
	own.Name, own.Spec.MatchingPrecedence, own.Spec.PriorityLevelConfiguration.Name = "mine", 50, "global-default"
	dangling := own.DeepCopy()
	dangling.Name, dangling.Spec.MatchingPrecedence, dangling.Spec.PriorityLevelConfiguration.Name = "lost", 40, "nowhere"
	err := g.configure([]*flowcontrolv1.FlowSchema{own, dangling}, []*flowcontrolv1.PriorityLevelConfiguration{bootstrap.SuggestedPriorityLevelConfigurationGlobalDefault})
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, s := range g.rules.Load().schemas {
		names = append(names, s.Name)
	}
	if slices.Contains(names, "lost") || !slices.Contains(names, "mine") || !slices.Contains(names, "system-nodes") || names[len(names)-1] != "catch-all" {
		t.Errorf("the rules are %s", names)
	}
	if g.levels["global-default"].level != before {
		t.Error("a level that has not changed forgets who is in it")
	}
}

func TestPatience(t *testing.T) {
	p, now, longest := &retryAfter{}, time.Unix(1000, 0), 0
	for range 10000 {
		now = now.Add(10 * time.Millisecond)
		longest = max(longest, p.next(now))
	}
	if longest != maxRetryAfter {
		t.Errorf("while a hundred a second are refused, they shall come back after %d seconds", longest)
	}
	for range 100 {
		now = now.Add(time.Minute)
		p.next(now)
	}
	if got := p.next(now); got != 1 {
		t.Errorf("long after that, one shall come back after %d seconds", got)
	}
}

func BenchmarkLimit(b *testing.B) {
	g := newGate(b, 600, byUser)
	handler := g.Limit(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	r, w := request("anna", "get"), httptest.NewRecorder()
	b.ReportAllocs()
	for b.Loop() {
		handler.ServeHTTP(w, r)
	}
}
