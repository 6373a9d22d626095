package translate

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/addons/ingress/internal/table"
	"github.com/xebec-io/xebec/internal/apis/addresspool"
	"github.com/xebec-io/xebec/internal/apis/gatewaycrd"
)

// world is a set of objects. Each new one is younger than the others.
type world struct {
	testing.TB
	objects Objects
	clock   int64
}

func newWorld(t testing.TB) *world {
	w := &world{TB: t, objects: Objects{}}
	w.put(IngressClass, "/xebec", "spec: {controller: xebec.io/ingress}")
	w.put(GatewayClass, "/xebec", "spec: {controllerName: xebec.io/ingress}")
	return w
}

func (w *world) put(kind Kind, name, fields string) {
	w.Helper()
	o := map[Kind]metav1.Object{
		Service: &corev1.Service{}, ConfigMap: &corev1.ConfigMap{}, Middleware: &corev1.ConfigMap{}, Ingress: &networkingv1.Ingress{}, IngressClass: &networkingv1.IngressClass{},
	}[kind]
	for _, r := range gatewaycrd.Resources() {
		if r.Kind() == string(kind) {
			o = r.Object.(metav1.Object)
		}
	}
	if err := yaml.UnmarshalStrict([]byte("{"+fields+"}"), o); err != nil {
		w.Fatal(err)
	}
	namespace, name, _ := strings.Cut(name, "/")
	o.SetNamespace(namespace)
	o.SetName(name)
	w.clock++
	o.SetCreationTimestamp(metav1.Unix(w.clock, 0))
	if old := w.objects.Get(keyOf(kind, o)); old != nil {
		o.SetCreationTimestamp(old.GetCreationTimestamp())
	}
	w.objects.Set(keyOf(kind, o), o)
}

// add takes a short form: "Ingress a/x host/path [share]", "HTTPRoute a/x host/path gateway [share]",
// "ListenerSet a/x host gateway" or "Gateway a/x host [share]". The host "-" is none.
func (w *world) add(line string) {
	f := append(strings.Fields(line), "", "")
	host, path, _ := strings.Cut(strings.TrimPrefix(f[2], "-"), "/")
	share := func(with string) string {
		return fmt.Sprintf("metadata: {annotations: {%s: %q}}, ", shareAnnotation, with)
	}
	switch kind := Kind(f[0]); kind {
	case Ingress:
		w.put(kind, f[1], share(f[3])+fmt.Sprintf(`spec: {ingressClassName: xebec,
  rules: [{host: %q, http: {paths: [{path: /%s, backend: {service: {name: web, port: {number: 80}}}}]}}]}`, host, path))
	case Gateway:
		w.put(kind, f[1], share(f[3])+fmt.Sprintf(`spec: {gatewayClassName: xebec, allowedListeners: {namespaces: {from: All}},
  listeners: [{name: http, port: 80, protocol: HTTP, hostname: %q, allowedRoutes: {namespaces: {from: All}}}]}`, host))
	case ListenerSet:
		namespace, name, _ := strings.Cut(f[3], "/")
		w.put(kind, f[1], fmt.Sprintf(`spec: {parentRef: {namespace: %q, name: %q}, listeners: [{name: http, port: 80, protocol: HTTP, hostname: %q}]}`, namespace, name, host))
	default:
		namespace, name, _ := strings.Cut(f[3], "/")
		w.put(kind, f[1], share(f[4])+fmt.Sprintf(`spec: {parentRefs: [{namespace: %q, name: %q}], hostnames: [%q],
  rules: [{matches: [{path: {value: /%s}}], backendRefs: [{name: web, port: 80}]}]}`, namespace, name, host, path))
	}
}

// settle writes the Services and the record, as the leader does.
func (w *world) settle(t *Translator) *Result {
	result := t.Translate(w.objects)
	for _, s := range result.Services {
		w.objects.Set(keyOf(Service, s), s)
	}
	w.put(ConfigMap, "kube-system/"+OwnersName, fmt.Sprintf("data: {%s: %q}", OwnersKey, result.Owners.Encode("")))
	return t.Translate(w.objects)
}

// servedBy returns the object that gets a request to port 80 of the shared address.
func servedBy(result *Result, target string) string {
	host, path, _ := strings.Cut(target, "/")
	if port := result.Table.Ports[table.Socket{Port: 20080}]; port != nil {
		if route := port.Route(host, "/"+path, &http.Request{URL: &url.URL{}}); route.Match != nil {
			return route.Rule.Origin.Namespace + "/" + route.Rule.Origin.Name
		}
	}
	return "none"
}

// told returns all statuses and warnings.
func told(result *Result) string {
	var b strings.Builder
	for _, r := range result.Reports {
		status, _ := json.Marshal(r.Status(r.Object, metav1.Unix(0, 0)))
		fmt.Fprintf(&b, "%s %s %v\n", r.Key, status, r.warnings)
	}
	return b.String()
}

func TestOwnership(t *testing.T) {
	for name, test := range map[string]struct {
		objects  string
		requests map[string]string
		conflict bool
	}{
		"the same host":                  {"Ingress a/x h.test/; Ingress b/y h.test/login", map[string]string{"h.test/login": "a/x"}, true},
		"an older object is edited":      {"Ingress b/y b.test/; Ingress a/x h.test/; Ingress b/y h.test/", map[string]string{"h.test/": "a/x"}, true},
		"the owner leaves":               {"Ingress a/x h.test/; Ingress b/y h.test/; Ingress a/x a.test/", map[string]string{"h.test/": "b/y"}, false},
		"under a wildcard":               {"Ingress a/x *.h.test/; Ingress b/y w.h.test/", map[string]string{"w.h.test/": "a/x", "v.w.h.test/": "none"}, true},
		"over a host":                    {"Ingress a/x w.h.test/app; Ingress b/y *.h.test/", map[string]string{"w.h.test/": "none", "v.h.test/": "none"}, true},
		"no host":                        {"Ingress b/y -/; Ingress a/x h.test/app", map[string]string{"h.test/": "none", "other.test/": "b/y"}, false},
		"shared":                         {"Ingress a/x h.test/ b; Ingress b/y h.test/b; Ingress c/z h.test/c", map[string]string{"h.test/b": "b/y", "h.test/c": "a/x"}, true},
		"a guest cannot share":           {"Ingress a/x h.test/ b; Ingress b/y h.test/b *; Ingress c/z h.test/c", map[string]string{"h.test/c": "a/x"}, true},
		"a shared wildcard":              {"Ingress a/x *.h.test/ *; Ingress b/y w.h.test/app", map[string]string{"w.h.test/app": "b/y", "w.h.test/": "none"}, false},
		"sharing ends":                   {"Ingress a/x *.h.test/ *; Ingress b/y w.h.test/; Ingress a/x *.h.test/", map[string]string{"w.h.test/": "a/x"}, true},
		"two guests":                     {"Ingress a/x *.test/ *; Ingress c/z c.test/; Ingress b/y h.test/; Ingress c/z h.test/", map[string]string{"h.test/": "b/y"}, true},
		"a ListenerSet":                  {"Gateway i/g -; HTTPRoute a/x h.test/ i/g; ListenerSet b/s h.test i/g", map[string]string{"h.test/": "a/x"}, true},
		"a ListenerSet and an Ingress":   {"Gateway i/g -; Ingress i/x h.test/; ListenerSet b/s h.test i/g", map[string]string{"h.test/": "i/x"}, true},
		"a ListenerSet under a listener": {"Gateway i/g *.test; ListenerSet b/s h.test i/g", nil, false},
		"below an Ingress's wildcard":    {"Ingress a/x *.test/; Ingress b/y w.h.test/", map[string]string{"w.h.test/": "b/y"}, false},
		"one namespace":                  {"Ingress a/x h.test/; Ingress a/y h.test/app", map[string]string{"h.test/app/": "a/y", "h.test/apple": "a/x"}, false},
		"a duplicate":                    {"Ingress a/x h.test/; Ingress a/y h.test/", map[string]string{"h.test/": "a/x"}, true},
		"a listener":                     {"Gateway a/g h.test; Ingress b/y h.test/", map[string]string{"h.test/": "none"}, true},
		"a later listener":               {"Ingress a/x h.test/; Gateway b/g h.test; HTTPRoute b/y -/b b/g", map[string]string{"h.test/b": "a/x"}, true},
		"routes of one Gateway":          {"Gateway i/g *.test; HTTPRoute a/x h.test/ i/g; HTTPRoute b/y h.test/b i/g", map[string]string{"h.test/b": "a/x"}, true},
		"a Gateway that shares":          {"Gateway i/g - *; HTTPRoute a/x h.test/ i/g; HTTPRoute b/y h.test/b i/g", map[string]string{"h.test/b": "b/y"}, false},
		"a delegated host":               {"Gateway i/g h.test; HTTPRoute a/x h.test/ i/g; HTTPRoute b/y -/b i/g", map[string]string{"h.test/b": "b/y", "h.test/": "a/x"}, false},
		"falling through": {
			"Gateway i/g -; HTTPRoute a/x h.test/app i/g; HTTPRoute b/y -/b i/g; HTTPRoute i/z -/ i/g",
			map[string]string{"h.test/b": "i/z", "other.test/b": "b/y"}, false,
		},
	} {
		w, translator := newWorld(t), New("kube-system")
		var result *Result
		for line := range strings.SplitSeq(test.objects, ";") {
			w.add(line)
			result = w.settle(translator)
		}
		for target, want := range test.requests {
			if got := servedBy(result, target); got != want {
				t.Errorf("%s: %s goes to %s, want %s", name, target, got, want)
			}
		}
		if strings.Contains(told(result), "Conflict") != test.conflict {
			t.Errorf("%s: want a conflict %v, got:\n%s", name, test.conflict, told(result))
		}
	}
}

func TestTLSSettingsStayWithTheOwner(t *testing.T) {
	w := newWorld(t)
	const backend = "defaultBackend: {service: {name: web, port: {number: 80}}}"
	w.add("Ingress a/x h.test/app")
	w.add("Ingress a/any -/hello *")
	w.put(Ingress, "b/y", "spec: {ingressClassName: xebec, "+backend+", tls: [{hosts: [h.test, '*.test'], secretName: s}]}")
	w.put(Ingress, "b/z", "spec: {ingressClassName: xebec, "+backend+", tls: [{secretName: s}]}")
	result := w.settle(New("kube-system"))
	if got := result.Table.Ports[table.Socket{Port: 20443}].Termination("h.test"); got != table.SelfSigned || servedBy(result, "h.test/") != "none" {
		t.Errorf("h.test has the TLS settings %+v, and / goes to %s", got, servedBy(result, "h.test/"))
	}
}

func TestGuestKeepsItsTLSSettings(t *testing.T) {
	w := newWorld(t)
	w.add("Ingress a/any -/hello *")
	w.add("Ingress a/x h.test/")
	w.put(Gateway, "b/g", "spec: {gatewayClassName: xebec, listeners: [{name: tls, port: 443, protocol: HTTPS, tls: {}}]}")
	w.add("HTTPRoute b/y -/ b/g")
	result := w.settle(New("kube-system"))
	hosts := result.Table.Ports[table.Socket{Port: 20443}]
	hosts.Hosts[""].Termination.Mode = table.HTTPS // as if it had a certificate
	if got := hosts.Termination("h.test"); got != table.SelfSigned {
		t.Errorf("h.test has the TLS settings %+v", got)
	}
}

func TestCertificateUnderAWildcardRule(t *testing.T) {
	w := newWorld(t)
	w.put(Ingress, "a/x", `spec: {ingressClassName: xebec, rules: [{host: "*.test"}], tls: [{hosts: [h.test]}], defaultBackend: {service: {name: web}}}`)
	port := w.settle(New("kube-system")).Table.Ports[table.Socket{Port: 20443}]
	if port.Termination("h.test").Namespace != "a" || port.Route("h.test", "/", &http.Request{}).Match == nil {
		t.Error("h.test lacks its certificate or its route")
	}
}

func TestAliasOfAHostThatOnlyARouteHas(t *testing.T) {
	w, translator := newWorld(t), New("kube-system")
	w.add("Gateway i/g *.test")
	w.add("Ingress c/first c.example/")
	w.settle(translator)
	w.add("Ingress a/x h.test/")
	w.add("HTTPRoute a/r h.test/ i/g")
	w.objects.Get(Key{Ingress, "a", "x"}).SetAnnotations(map[string]string{nginxPrefix + "server-alias": "other.example"})
	if got := servedBy(translator.Translate(w.objects), "other.example/"); got != "none" {
		t.Errorf("the alias leads to %s", got)
	}
}

func TestRefusedMiddlewareReachesNoProxy(t *testing.T) {
	w := newWorld(t)
	w.put(Middleware, "a/plugin", `data: {spec: '{"plugin": {"key": "hidden"}}'}`)
	w.put(Middleware, "a/errors", `data: {spec: '{"errors": {"query": "hidden"}}'}`)
	w.add("Ingress a/x h.test/")
	w.objects.Get(Key{Ingress, "a", "x"}).SetAnnotations(map[string]string{traefikPrefix + "router.middlewares": "a-errors@kubernetescrd,a-plugin@kubernetescrd"})
	for _, e := range w.settle(New("kube-system")).Excerpts() {
		if strings.Contains(string(e.Data["spec"]), "hidden") {
			t.Errorf("proxies get %s of %s", e.Data["spec"], e.Key)
		}
	}
}

func TestIngressAddress(t *testing.T) {
	w, translator := newWorld(t), New("kube-system")
	w.add("Ingress a/x h.test/")
	w.add("Ingress b/y h.test/")
	w.settle(translator)
	status := &w.objects.Get(Key{Service, "kube-system", App}).(*corev1.Service).Status
	status.Conditions = []metav1.Condition{{Type: "xebec.io/LoadBalancerReady", Status: metav1.ConditionFalse, Message: "the port is taken"}}
	if got := told(translator.Translate(w.objects)); !strings.Contains(got, "the port is taken") {
		t.Errorf("the Ingress is not told why it has no address:\n%s", got)
	}
	status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: "192.0.2.1"}}
	if got := told(translator.Translate(w.objects)); strings.Count(got, "192.0.2.1") != 1 {
		t.Errorf("only the owner should have an address:\n%s", got)
	}
}

func TestOnlyANewServiceIsOnLoopback(t *testing.T) {
	w := newWorld(t)
	w.add("Ingress a/x h.test/")
	for _, want := range []string{"true", ""} {
		s := w.settle(New("kube-system")).Services[0]
		if got := s.Annotations[addresspool.OnLoopback]; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
		w.objects.Get(keyOf(Service, s)).SetAnnotations(nil)
	}
}

func TestSettingsOfTheSharedAddress(t *testing.T) {
	w, translator := newWorld(t), New("kube-system")
	w.add("Ingress a/x h.test/")
	w.settle(translator)
	w.put(ConfigMap, "kube-system/"+App, `data: {address: "192.0.2.7, 2001:db8::7", loopback: "false"}`)
	if got := w.settle(translator).Services[0].Annotations; len(got) != 1 || got["xebec.io/load-balancer-ips"] != "192.0.2.7,2001:db8::7" {
		t.Errorf("got %v", got)
	}
}

func TestGatewayCannotTakeTheNodesPorts(t *testing.T) {
	w := newWorld(t)
	w.put(Gateway, "a/g", `metadata: {annotations: {xebec.io/own-address: "true"}}, spec: {gatewayClassName: xebec, listeners: [{port: 443, protocol: TCP}],
  infrastructure: {labels: {k8s-app: kube-dns, team: a}, annotations: {xebec.io/load-balancer-source: nodes}}}`)
	if services := w.settle(New("kube-system")).Services; len(services) > 0 {
		t.Errorf("without a pool it gets %v", services)
	}
	w.put(ConfigMap, "kube-system/xebec-load-balancer", "data: {addresses: 192.0.2.0/28}")
	s := w.settle(New("kube-system")).Services[0]
	if s.Annotations["xebec.io/load-balancer-source"] != "pool" || s.Labels["k8s-app"] != "" || s.Labels["team"] != "a" {
		t.Errorf("its Service has %v and %v", s.Labels, s.Annotations)
	}
}

func TestInvalidRules(t *testing.T) {
	for rule, want := range map[string]string{
		"matches: [{path: {value: /a/../b}}]":                          "dot segment",
		"timeouts: {request: 1s, backendRequest: 2s}":                  "is longer",
		"backendRefs: [{name: web, port: 80}]":                         "UnsupportedProtocol",
		"matches: [{path: {type: RegularExpression, value: 'a)|(b'}}]": "Dropped Rule",
	} {
		w := newWorld(t)
		w.add("Gateway a/g -")
		w.put(Service, "a/web", "spec: {ports: [{protocol: TCP, port: 80, appProtocol: kubernetes.io/wss}]}")
		w.put(HTTPRoute, "a/r", "spec: {parentRefs: [{name: g}], rules: [{"+rule+"}]}")
		if got := told(w.settle(New("kube-system"))); !strings.Contains(got, want) {
			t.Errorf("%s: no message has %q:\n%s", rule, want, got)
		}
	}
}

func TestCacheChangesNothing(t *testing.T) {
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		pick := func(choices string) string { f := strings.Fields(choices); return f[random.IntN(len(f))] }
		name := func() string { return pick("a b") + "/" + pick("x y") }
		const hosts = "- h.test w.h.test *.h.test *.test"
		w, cached := newWorld(t), New("kube-system")
		for step := range 40 {
			switch kind := pick("Ingress HTTPRoute Gateway Service delete"); kind {
			case "Service":
				w.put(Service, pick("a b")+"/web", "spec: {ports: [{protocol: TCP, port: "+pick("80 81")+"}]}")
			case "delete":
				w.objects.Set(Key{Kind(pick("Ingress HTTPRoute Gateway Service")), pick("a b"), pick("x y web")}, nil)
			default:
				w.add(fmt.Sprint(kind, " ", name(), " ", pick(hosts), pick("/ /p"), " ", name()))
			}
			got, want := w.settle(cached), New("kube-system").Translate(w.objects)
			describe := func(r *Result) string {
				return fmt.Sprint(told(r), r.Owners.Encode(""), servedBy(r, "h.test/p"), servedBy(r, "w.h.test/"), servedBy(r, "other/"))
			}
			if describe(got) != describe(want) {
				t.Fatalf("seed %d, step %d: with the cache:\n%s\nwithout:\n%s", seed, step, describe(got), describe(want))
			}
		}
	}
}

func BenchmarkOneChangeAmong3000(b *testing.B) {
	for _, form := range []string{"Ingress a/r%d r%[1]d.test/", "HTTPRoute a/r%d r%[1]d.test/ a/g"} {
		b.Run(strings.Fields(form)[0], func(b *testing.B) {
			w, translator := newWorld(b), New("kube-system")
			w.add("Gateway a/g -")
			w.put(Service, "a/web", "spec: {ports: [{protocol: TCP, port: 80}]}")
			for i := range 3000 {
				w.add(fmt.Sprintf(form, i))
			}
			w.settle(translator)
			b.ReportAllocs()
			for b.Loop() {
				w.add(fmt.Sprintf(form, 0))
				translator.Translate(w.objects)
			}
		})
	}
}
