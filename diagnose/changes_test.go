package diagnose

import (
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/apis/historyapi"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

func TestChangeMustPrecedeTheProblemClosely(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		server := apitest.Start(t)
		for namespace, lead := range map[string]time.Duration{"before": time.Minute, "long-before": 20 * time.Minute, "after": -time.Minute} {
			f := newFixture(t, server, namespace)
			f.add("Secret/db", "stringData: {password: hunter22}")
			steps := []func(){
				func() {
					_, err := f.CoreV1().Secrets(namespace).Patch(t.Context(), "db", types.MergePatchType, []byte(`{"stringData":{"password":"other"}}`), metav1.PatchOptions{})
					f.must(err)
				},
				func() {
					f.now = time.Now()
					f.add("Pod/web", strings.Replace(podWith("envFrom: [{secretRef: {name: db}}]", crashed("exitCode: 1, message: hunter22")), "node-1", namespace, 1))
				},
			}
			if lead < 0 {
				steps[0], steps[1] = steps[1], steps[0]
			}
			f.add("Node/"+namespace, `status: {conditions: [{type: Ready, status: "True"}]}`)
			steps[0]()
			time.Sleep(lead.Abs())
			steps[1]()
			report := f.explain(f.Rest, "Pod/web")
			if got := report.Findings[0]; got.Code != "ContainerCrashes" || (got.Change != nil) != (namespace == "before") {
				t.Errorf("%s: %s", namespace, text(report))
			}
			if lead < 0 && strings.Contains(text(report), "hunter22") {
				t.Errorf("the report has the Secret's earlier value: %s", text(report))
			}
		}
	})
}

func TestReplacedSourceIsAChange(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		f := newFixture(t, apitest.Start(t), "shop")
		f.add("Node/node-1", `status: {conditions: [{type: Ready, status: "True"}]}`)
		f.add("ConfigMap/app", "data: {mode: good}")
		f.must(f.CoreV1().ConfigMaps("shop").Delete(t.Context(), "app", metav1.DeleteOptions{}))
		f.add("ConfigMap/app", "data: {mode: bad}")
		time.Sleep(time.Minute)
		f.now = time.Now()
		f.add("Pod/web", podWith("env: [{name: MODE, valueFrom: {configMapKeyRef: {name: app, key: mode}}}]", crashed("exitCode: 1")))
		report := f.explain(f.Rest, "Pod/web")
		change := report.Findings[0].Change
		if change == nil {
			t.Fatalf("no change is named: %s", text(report))
		}
		query := historyapi.Query{Before: change.Revision}.Of(historyapi.Object{Resource: "configmaps", Namespace: "shop", Name: change.Object.Name})
		states, err := historyapi.Client{REST: f.CoreV1().RESTClient()}.States(t.Context(), query)
		if f.must(err); states.Items[0].Then == nil {
			t.Errorf("%s would delete the ConfigMap", change.Undo)
		}
	})
}

func TestReferencesInDifferences(t *testing.T) {
	c := &cause{Finding: Finding{Object: Object{Kind: "ConfigMap", Name: "app"}}}
	for f, want := range map[historyapi.Field]bool{
		{Path: "spec.volumes[v].configMap.name", Old: "old", New: "app"}:                                 true,
		{Path: "c.env[A]", New: `{"name":"A","valueFrom":{"configMapKeyRef":{"key":"k","name":"app"}}}`}: true,
		{Path: "c.envFrom", New: `[{"secretRef":{"name":"app"}}]`}:                                       false,
		{Path: "c.env[A].value", New: "app"}:                                                             false,
	} {
		if refersToObject(c, f) != want {
			t.Errorf("%s: want %t", f, want)
		}
	}
}
