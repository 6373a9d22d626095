package diagnose

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/apis/listeners"
	"github.com/xebec-io/xebec/internal/apis/logsapi"
	"github.com/xebec-io/xebec/internal/pki"
)

// answering stands for a kubelet or an add-on, for the requests with a part in their URL.
func answering(part, body string) roundTripper {
	return func(r *http.Request) (*http.Response, error) {
		if !strings.Contains(r.URL.Path, part) && !r.URL.Query().Has(part) {
			return nil, nil
		}
		return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(body))}, nil
	}
}

func TestListeners(t *testing.T) {
	f := newFixture(t, apitest.Start(t), "shop")
	for name, age := range map[string]string{"web": "1h", "new": "5s"} {
		f.add("Pod/"+name, `metadata: {labels: {app: `+name+`}}, spec: {nodeName: a, containers: [{name: app, image: app, ports: [{containerPort: 80}]}]}, status: {podIP: 10.0.0.2,
			conditions: [{type: Ready, status: "True"}], containerStatuses: [{name: app, ready: true, containerID: "c://1", state: {running: {startedAt: $ago(`+age+`)}}}]}`)
	}
	f.add("Service/web", "spec: {selector: {app: web}, ports: [{port: 80, targetPort: 8080}]}")
	f.add("Service/new", "spec: {selector: {app: new}, ports: [{port: 80}]}")
	f.add("Service/two", "spec: {selector: {app: web}, ports: [{name: a, port: 80}, {name: b, port: 80, protocol: UDP}]}")
	on := func(address string) string { return `[{"protocol":"TCP","address":"` + address + `"}]` }
	for _, c := range []struct{ service, sockets, want, mentions string }{
		{"web", on("[::]:8080"), "", "No problem"}, // although the port is not declared
		{"web", on("10.0.0.2:8080"), "", "No problem"},
		{"web", on("127.0.0.1:8080"), "ListensOnOtherAddress", "only on 127.0.0.1"},
		{"web", on("0.0.0.0:80"), "NothingListens", "0.0.0.0:80/TCP"},
		{"web", "null", "NothingListens?", "sockets: none"},
		{"web", "", "TargetPortMismatch?", "does not report them"},
		{"new", "null", "", "does not listen on port 80 yet"},
		{"two", on("0.0.0.0:80"), "NothingListens", `"warning"`},
	} {
		config := f.intercept(answering(listeners.Parameter, c.sockets))
		if r := f.explain(config, "Service/"+c.service); codes(r.Findings) != c.want || !strings.Contains(text(r), c.mentions) {
			t.Errorf("%+v: %s", c, text(r))
		}
		if r, err := f.client(config).Connect(t.Context(), Connection{From: f.object("Pod/new"), To: f.object("Service/web")}); err != nil || c.service == "web" && codes(r.Findings) != c.want {
			t.Errorf("%+v, a connection: %s, %v", c, text(r), err)
		}
	}
	hanging := f.intercept(func(r *http.Request) (*http.Response, error) {
		if r.URL.Query().Has(listeners.Parameter) {
			<-r.Context().Done()
		}
		return nil, r.Context().Err()
	})
	if r, err := f.client(hanging).Problems(t.Context(), "shop"); err != nil || !strings.Contains(text(r), "node a: it did not respond") {
		t.Errorf("a kubelet that hangs: %s, %v", text(r), err)
	}
}

func TestCertificates(t *testing.T) {
	f := newFixture(t, apitest.Start(t), "shop")
	ca, err := pki.NewAuthority("test", time.Now())
	f.must(err)
	pair, err := ca.Issue(pki.Subject{DNSNames: []string{"*.shop.test"}}, time.Now())
	f.must(err)
	parsed, err := pair.TLS()
	f.must(err)
	f.add("Secret/cert", fmt.Sprintf("stringData: {tls.crt: %q}", pair.Cert))
	for name, spec := range map[string]string{
		"right": "tls: [{secretName: cert, hosts: [a.shop.test]}], rules: [{host: plain.test}]", "wrong": "tls: [{secretName: cert}], rules: [{host: shop.test}]",
	} {
		f.add("Ingress/"+name, "spec: {"+spec+"}, status: {loadBalancer: {ingress: [{ip: 192.0.2.1}]}}")
	}
	for _, c := range []struct {
		object string
		at     time.Time
		want   string
	}{
		{"Ingress/right", f.now, ""},
		{"Ingress/wrong", f.now, "CertificateHostMismatch"},
		{"Ingress/right", parsed.Leaf.NotBefore.Add(-time.Hour), "CertificateNotYetValid"},
		{"Ingress/right", parsed.Leaf.NotAfter.Add(-time.Hour), "CertificateExpiresSoon"},
		{"Ingress/right", parsed.Leaf.NotAfter.Add(time.Second), "CertificateExpired"},
		{"Secret/cert", parsed.Leaf.NotAfter.Add(time.Second), "CertificateExpired"},
	} {
		f.now = c.at
		if r := f.explain(nil, c.object); codes(r.Findings) != c.want {
			t.Errorf("%+v: %s", c, text(r))
		}
	}
}

func TestKeptLogOfAJob(t *testing.T) {
	f := newFixture(t, apitest.Start(t), "shop")
	f.add("Secret/db", "stringData: {password: hunter22}")
	f.add("Job/migrate", `spec: {template: {spec: {restartPolicy: OnFailure, containers: [{name: app, image: app, envFrom: [{secretRef: {name: db}}]}]}}},
		status: {conditions: [{type: FailureTarget, status: "True"}]}`)
	body := `{"end":true}`
	for _, line := range []string{"starting", "ValueError: bad password hunter22", "  at errors.Wrap", "closing", "", "closed", "bye"} {
		message, _ := json.Marshal(logsapi.LineMessage(&logsapi.Line{Text: line}))
		body = string(message) + body
	}
	r := f.explain(f.intercept(answering(logsapi.GroupVersion, body)), "Job/migrate")
	if want := `["log: ValueError: bad password ***","log: ...","log: closing","log: closed","log: bye"],"next":"xebec logs -n shop job/migrate"`; !strings.Contains(text(r), want) {
		t.Errorf("got %s", text(r))
	}
	f.must(f.CoreV1().Secrets("shop").Delete(t.Context(), "db", metav1.DeleteOptions{}))
	if r := f.explain(f.intercept(answering(logsapi.GroupVersion, body)), "Job/migrate"); strings.Contains(text(r), "hunter22") {
		t.Errorf("after the Secret's deletion: %s", text(r))
	}
	if r := f.explain(nil, "Job/migrate"); containsAny(text(r), "xebec logs", "notChecked") {
		t.Errorf("without the add-on: %s", text(r))
	}
}

func TestPolarityOfConditions(t *testing.T) {
	for bad, types := range map[string]string{
		"False": "Ready Synced LastBackupSucceeded DatabaseHealthy",
		"True":  "Degraded Stalled ReplicaFailure NetworkUnavailable NotReady NodeResizeError KernelDeadlock",
		"":      "Progressing Paused UpdateAvailable NoError NotDegraded FileSystemResizePending",
	} {
		for name := range strings.FieldsSeq(types) {
			for _, status := range []string{"True", "False", "Unknown"} {
				if got := (anyCondition{Type: name, Status: status}).failing(); got != (status == bad) {
					t.Errorf("%s=%s: got %v", name, status, got)
				}
			}
		}
	}
}
