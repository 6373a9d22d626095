package diagnose

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/dynamic"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/apis/gatewaycrd"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
	"github.com/xebec-io/xebec/internal/wait"
)

// TestTranscripts runs each file in testdata in the namespace shop of a new API server. The flag
// -rewrite updates the results. The commands are:
//
//	gateway-api                        installs the CRDs of the Gateway API
//	add                                only creates its input
//	delete KIND/NAME
//	explain [KIND/NAME]                by default, the last object of its input
//	connect KIND/NAME KIND/NAME [port=PORT] [protocol=PROTOCOL]
//
// Each first creates the objects in its input: KIND/NAME and the fields for [fixture.add], which
// continue on indented lines. A question is asked an hour later, unless it has after=DURATION.
func TestTranscripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		bubbletest.Run(t, func(t *testing.T) {
			datadriven.RunTest(t, path, newFixture(t, apitest.Start(t), "shop").run)
		})
	})
}

func (f *fixture) run(t *testing.T, d *datadriven.TestData) string {
	var names []string
	options := map[string]string{}
	for _, arg := range d.CmdArgs {
		if len(arg.Vals) == 0 {
			names = append(names, arg.Key)
		} else {
			options[arg.Key] = arg.Vals[0]
		}
	}
	f.now = time.Now()
	var last string
	for line := range strings.Lines(strings.ReplaceAll(d.Input, "\n ", " ")) {
		name, fields, _ := strings.Cut(strings.TrimSpace(line), " ")
		f.add(name, fields)
		last = name
	}
	names = append(names, last)
	after, err := time.ParseDuration(cmp.Or(options["after"], "1h"))
	f.must(err)
	f.now = f.now.Add(after)

	switch d.Cmd {
	case "gateway-api":
		f.installGatewayAPI()
	case "add":
	case "delete":
		o := f.object(names[0])
		client := dynamic.NewForConfigOrDie(f.Rest).Resource(resourceNamed(o.Group, o.Kind).GroupVersionResource)
		f.must(client.Namespace(o.Namespace).Delete(t.Context(), o.Name, metav1.DeleteOptions{}))
	case "explain":
		return transcribe(f.client(nil).Explain(t.Context(), f.object(names[0])))
	case "connect":
		c := Connection{From: f.object(names[0]), To: f.object(names[1]), Port: options["port"], Protocol: options["protocol"]}
		return transcribe(f.client(nil).Connect(t.Context(), c))
	default:
		d.Fatalf(t, "unknown command %s", d.Cmd)
	}
	return ""
}

func (f *fixture) installGatewayAPI() {
	api := f.Discovery().RESTClient()
	for _, r := range gatewaycrd.Resources() {
		crd, err := json.Marshal(r.Definition())
		f.must(err)
		f.must(api.Post().AbsPath("/apis/apiextensions.k8s.io/v1/customresourcedefinitions").
			SetHeader("Content-Type", "application/json").Body(crd).Do(f.t.Context()).Error())
		f.must(wait.Until(f.t.Context(), patience, func(ctx context.Context) error {
			return api.Get().AbsPath("/apis/gateway.networking.k8s.io/v1", r.Plural).Do(ctx).Error()
		}))
	}
}

func transcribe(r *Report, err error) string {
	if err != nil {
		return "error: " + err.Error()
	}
	lines := []string{r.Summary}
	for _, f := range r.Findings {
		lines = append(lines, fmt.Sprintf("%s (%s, %s): %s", codes([]Finding{f}), f.Severity, f.Object, f.Cause))
		for _, evidence := range f.Evidence {
			lines = append(lines, "  "+evidence)
		}
		lines = append(lines, "  $ "+f.Next)
	}
	for _, skipped := range r.NotChecked {
		lines = append(lines, "not checked: "+skipped)
	}
	return strings.Join(lines, "\n")
}
