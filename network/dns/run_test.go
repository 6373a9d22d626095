//go:build linux

package dns

import (
	"context"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/internal/kube/manifest"
	"github.com/xebec-io/xebec/internal/testing/manualtest"
	"github.com/xebec-io/xebec/internal/testing/namespacetest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
	"github.com/xebec-io/xebec/internal/wellknown/customdns"
)

// pod is the surroundings of a DNS pod, in namespaces of the test: an API server that knows it by
// its service account, and two upstream servers.
type pod struct {
	*testing.T
	timing  timing
	api     *apitest.Server
	refused atomic.Int32 // requests
	refuse  atomic.Value // the suffix of the paths for which the API server fails
}

// isolateForReloads is namespacetest.Isolate without reports of races. On each reload, CoreDNS's
// kubernetes plugin replaces klog's global logger with an equal one, while informers read it.
func isolateForReloads(t *testing.T) bool {
	t.Setenv("GORACE", os.Getenv("GORACE")+" report_bugs=0")
	return namespacetest.Isolate(t)
}

func newPod(t *testing.T) *pod {
	p := &pod{T: t, timing: timing{sync: time.Minute}}
	lo, err := netlink.LinkByName("lo")
	p.must(err)
	p.must(netlink.LinkSetUp(lo))
	p.api = apitest.Start(t)
	user := &authn.User{Name: "system:serviceaccount:kube-system:coredns", Groups: []string{authn.Authenticated}}
	front := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if suffix, _ := p.refuse.Load().(string); suffix != "" && strings.HasSuffix(r.URL.Path, suffix) {
			p.refused.Add(1)
			http.Error(w, "unavailable", http.StatusServiceUnavailable)
			return
		}
		p.api.Handler().ServeHTTP(w, r.WithContext(authn.WithUser(r.Context(), user)))
	}))
	host, port, _ := net.SplitHostPort(front.Listener.Addr().String())
	p.must(os.Setenv("KUBERNETES_SERVICE_HOST", host))
	p.must(os.Setenv("KUBERNETES_SERVICE_PORT", port))
	const account = "/var/run/secrets/kubernetes.io/serviceaccount/"
	p.must(unix.Mount("tmpfs", "/var/run", "tmpfs", 0, ""))
	p.must(unix.Mount("tmpfs", "/dev/shm", "tmpfs", 0, ""))
	p.must(writeFile(account+"token", []byte("unused")))
	p.must(writeFile(account+"ca.crt", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: front.Certificate().Raw})))

	for _, text := range strings.Split(manualtest.ReadFile(t, "bootstrap/internal/addon/dns.yaml"), "---\n") {
		if strings.Contains(text, "\nkind: Role") {
			objects, err := manifest.Parse([]byte(text))
			p.must(err)
			_, err = manifest.Client(dynamic.NewForConfigOrDie(p.api.Rest), objects[0]).Create(t.Context(), objects[0], metav1.CreateOptions{})
			p.must(err)
		}
	}
	for _, n := range []string{"1", "2"} {
		conn, err := net.ListenPacket("udp", "127.0.1."+n+":53")
		p.must(err)
		go dns.ActivateAndServe(nil, conn, dns.HandlerFunc(func(w dns.ResponseWriter, r *dns.Msg) {
			m := new(dns.Msg).SetReply(r)
			m.Answer = []dns.RR{&dns.A{Hdr: dns.RR_Header{Name: r.Question[0].Name, Rrtype: dns.TypeA, Class: dns.ClassINET, Ttl: 60}, A: net.ParseIP("198.51.100." + n)}}
			if q := r.Question[0]; q.Qtype == dns.TypePTR {
				m.Answer = []dns.RR{&dns.PTR{Hdr: dns.RR_Header{Name: q.Name, Rrtype: q.Qtype, Class: q.Qclass, Ttl: 60}, Ptr: "upstream."}}
			}
			w.WriteMsg(m)
		}))
	}
	return p
}

func (p *pod) must(err error) {
	p.Helper()
	if err != nil {
		p.Fatal(err)
	}
}

// start runs the server until stop is called, and returns when it is ready.
func (p *pod) start() (stop func()) {
	ctx, cancel := context.WithCancel(p.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := run(ctx, Config{Domain: "cluster.local", Port: 5353, Upstreams: []netip.Addr{netip.MustParseAddr("127.0.1.1")}}, p.timing); err != nil {
			p.Error(err)
		}
	})
	waittest.UntilTrue(p, "the server is ready", ready)
	return func() { cancel(); running.Wait() }
}

func ready() bool {
	response, err := http.Get("http://127.0.0.1:8181/ready")
	return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
}

// lookUp returns the last address of a name or the name of an address, or else the response code or
// the error.
func lookUp(name string) string {
	question := new(dns.Msg).SetQuestion(name+".", dns.TypeA)
	if reverse, err := dns.ReverseAddr(name); err == nil {
		question.SetQuestion(reverse, dns.TypePTR)
	}
	m, _, err := (&dns.Client{Timeout: 20 * time.Second}).Exchange(question, "127.0.0.1:5353")
	if err != nil {
		return err.Error()
	}
	if len(m.Answer) == 0 {
		return dns.RcodeToString[m.Rcode]
	}
	return dns.Field(m.Answer[len(m.Answer)-1], 1)
}

// resolves takes pairs of a name and its answer.
func (p *pod) resolves(pairs ...string) {
	p.Helper()
	for i := 0; i < len(pairs); i += 2 {
		if got := lookUp(pairs[i]); got != pairs[i+1] {
			p.Errorf("%s is %s, want %s", pairs[i], got, pairs[i+1])
		}
	}
}

// configure writes the ConfigMap, and returns a function that waits for the event about it.
func (p *pod) configure(keys map[string]string) (reported func(reason, text string)) {
	data, err := json.Marshal(keys)
	p.must(err)
	m, err := p.api.CoreV1().ConfigMaps(customdns.Namespace).Patch(p.Context(), customdns.Name, types.ApplyPatchType,
		fmt.Appendf(nil, "{apiVersion: v1, kind: ConfigMap, metadata: {name: %s}, data: %s}", customdns.Name, data), metav1.PatchOptions{FieldManager: "test"})
	p.must(err)
	return func(reason, text string) {
		p.Helper()
		var event corev1.Event
		waittest.UntilTrue(p, "an event reports on the ConfigMap", func() bool {
			events, err := p.api.CoreV1().Events(m.Namespace).List(p.Context(), metav1.ListOptions{FieldSelector: "involvedObject.uid=" + string(m.UID)})
			p.must(err)
			for _, event = range events.Items {
				if strings.Contains(event.Message, customdns.MessagePrefix(m.ResourceVersion)) {
					return true
				}
			}
			return false
		})
		if event.Reason != reason || !strings.Contains(event.Message, text) {
			p.Errorf("got %s: %s\nwant %s: %s", event.Reason, event.Message, reason, text)
		}
	}
}

const apiName, apiAddress = "kubernetes.default.svc.cluster.local", "10.96.0.1"

func TestChangesOfServicesAreNotCached(t *testing.T) {
	t.Parallel()
	if !namespacetest.Isolate(t) {
		return
	}
	p := newPod(t)
	defer p.start()()
	const name = "db.default.svc.cluster.local"
	p.resolves(name, "NXDOMAIN")
	services := p.api.CoreV1().Services("default")
	for _, address := range []string{"10.96.0.21", "10.96.0.22"} {
		p.resolves(address, "upstream.")
		_, err := services.Create(t.Context(), &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "db"},
			Spec: corev1.ServiceSpec{ClusterIP: address, Ports: []corev1.ServicePort{{Port: 80}}}}, metav1.CreateOptions{})
		p.must(err)
		start := time.Now()
		waittest.UntilTrue(t, "the name has the new address", func() bool { return lookUp(name) == address })
		if took := time.Since(start); took > 15*time.Second { // half the TTL, to allow for a busy machine
			t.Errorf("the old answer was given for %v", took)
		}
		p.resolves(address, name+".")
		p.must(services.Delete(t.Context(), "db", metav1.DeleteOptions{}))
	}
}

func TestCustomConfiguration(t *testing.T) {
	if !isolateForReloads(t) {
		return
	}
	p := newPod(t)
	defer p.start()()
	p.resolves("outside.test", "198.51.100.1")

	ctx, cancel := context.WithCancel(t.Context())
	var client sync.WaitGroup
	defer client.Wait()
	defer cancel()
	client.Go(func() { // No change loses a query or makes the pod unready.
		for ctx.Err() == nil && !t.Failed() {
			if p.resolves(apiName, apiAddress); !ready() {
				t.Error("the pod is not ready")
			}
		}
	})

	const zone = "$TTL 60\n@ SOA ns admin 1 1 1 1 1\nwww A 192.0.2."
	keys := map[string]string{
		"upstream.override": "forward . 127.0.1.2",
		"names.override":    "log . {\r\n\tclass error\r\n}\r\ncache 10\r\nrewrite name api.test " + apiName + "\r\nhosts {\r\n\t192.0.2.50 db.test\r\n\tfallthrough\r\n}",
		"stub.server":       "corp.test:53 {\nerrors\ncache 30\nloop\nreload\nforward . 127.0.1.1\n}\nloop.test {\nforward . 127.0.0.1:5353 {\nmax_concurrent 20\n}\n}",
		"more.server": "wild.test {\ntemplate IN A {\nanswer \"{{ .Name }} 60 A 192.0.2.51\"\n}\n}\nclosed.test {\nacl {\nblock\n}\nwhoami\n}\n" +
			"zone.test {\nfile /etc/coredns/custom/db\n}\nlisted.test {\nhosts /etc/coredns/custom/list\n}\n" +
			"alias.test {\nrewrite name alias.test " + apiName + "\nkubernetes cluster.local\n}",
		"db":   zone + "52\n",
		"list": "192.0.2.53 listed.test",
	}
	p.configure(keys)(customdns.Applied, "")
	p.resolves("outside.test", "198.51.100.2", "api.test", apiAddress, "db.test", "192.0.2.50", "a.corp.test", "198.51.100.1", "a.loop.test", "REFUSED",
		"a.wild.test", "192.0.2.51", "closed.test", "REFUSED", "www.zone.test", "192.0.2.52", "listed.test", "192.0.2.53", "alias.test", apiAddress)

	keys["db"] = zone + "54\n" // with the same serial
	p.configure(keys)(customdns.Applied, "")
	p.resolves("www.zone.test", "192.0.2.54")

	for text, want := range map[string]string{
		"etcd":                             `wrong.override:1: there is no plugin "etcd"`,
		"\nforward . 127.0.1.1 {\nfast\n}": "wrong.override:3: unknown property 'fast'",
		"template IN A {\nmatch ^a$\nrcode NXDOMAIN\n}": "names under cluster.local would no longer resolve",
	} {
		keys["wrong.override"] = text
		p.configure(keys)(customdns.Rejected, want)
		p.resolves("db.test", "192.0.2.50", "www.zone.test", "192.0.2.54")
	}
	p.configure(map[string]string{"a.override": "hosts {\n192.0.2.50 db.test\n}"})(customdns.Rejected, "fallthrough")

	p.must(p.api.CoreV1().ConfigMaps(customdns.Namespace).Delete(t.Context(), customdns.Name, metav1.DeleteOptions{}))
	waittest.UntilTrue(t, "the built-in configuration is back", func() bool { return lookUp("db.test") == "198.51.100.1" })
	response, err := http.Get("http://127.0.0.1:9153/metrics")
	p.must(err)
	response.Body.Close()
}

func TestStartWithAMistake(t *testing.T) {
	if !isolateForReloads(t) {
		return
	}
	p := newPod(t)
	const good = "good.test {\nhosts {\n192.0.2.50 good.test\n}\n}"
	reported := p.configure(map[string]string{"a.override": "hosts", "b.server": good, "c.override": "bufsize 1"})
	stop := p.start()
	p.resolves(apiName, apiAddress, "good.test", "192.0.2.50")
	reported(customdns.Rejected, "serves without a.override, c.override")
	stop()

	// The next container of the pod has the last good configuration, even without the ConfigMap.
	p.refuse.Store("/" + customdns.Name)
	reported = p.configure(map[string]string{"b.server": "good.test {"})
	defer p.start()()
	waittest.UntilTrue(t, "a read has failed", func() bool { return p.refused.Load() > 1 })
	p.resolves("good.test", "192.0.2.50")
	p.refuse.Store("")
	reported(customdns.Rejected, "b.server:1")
	p.resolves("good.test", "192.0.2.50")
}

// A configuration that cannot read the Services does not replace one that has them.
func TestChangeWaitsForServices(t *testing.T) {
	if !isolateForReloads(t) {
		return
	}
	p := newPod(t)
	p.timing.sync = 300 * time.Millisecond
	defer p.start()()
	p.refuse.Store("/services")
	reported := p.configure(map[string]string{"a.override": "log"})
	waittest.UntilTrue(t, "several attempts have failed", func() bool { return p.refused.Load() > 4 })
	p.resolves(apiName, apiAddress)
	p.refuse.Store("")
	reported(customdns.Applied, "")
}
