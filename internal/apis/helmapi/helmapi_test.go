package helmapi

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/internal/testing/manualtest"
)

func TestCheck(t *testing.T) {
	const url = "chart: 'https://charts.example/a.tgz'"
	for spec, want := range map[string]string{
		url: "",
		"chart: a, repo: 'https://charts.example', jobImage: any, set: {a: 1, b: x}": "",
		"chart: 'oci://registry.example/a', timeout: 10m, values: {a: 1}":            "",
		`chartContent: "YWJj\nZGVm\n", chart: /ignored`:                              "",

		"":                                       "spec.chart",
		"chart: /etc/shadow":                     "spec.chart",
		"chart: ./local":                         "spec.chart",
		"chart: stable/nginx":                    "spec.chart",
		"chart: 'file:///etc/a.tgz'":             "spec.chart",
		"chart: 's3://b/a', repo: 'https://a.b'": "spec.chart",
		"chart: 'https://%{KUBERNETES_API}%/static/charts/traefik.tgz'": "spec.chart",
		"chart: a, repo: 'file:///srv'":                                 "spec.repo",
		"chart: a, repo: 'oci://registry.example'":                      "spec.repo",
		"chartContent: '!'":                                             "spec.chartContent",
		url + ", postRenderer: x":                                       "spec.postRenderer",
		url + ", version: 1.2":                                          "spec.version",
		url + ", helmVersion: v2":                                       "spec.helmVersion",
		url + ", driver: sql":                                           "spec.driver",
		url + ", failurePolicy: [a]":                                    "spec.failurePolicy",
		url + ", timeout: soon":                                         "spec.timeout",
		url + ", backOffLimit: -1":                                      "spec.backOffLimit",
		url + ", valuesSecrets: [{name: a}]":                            "spec.valuesSecrets",
		url + ", timeout: 7h":                                           "spec.timeout",
		url + ", targetNamespace: A":                                    "spec.targetNamespace",
		url + ", valuesContent: '- a', values: text":                    "spec.valuesContent spec.values",
	} {
		o := &unstructured.Unstructured{}
		if err := yaml.Unmarshal([]byte("{kind: HelmChart, metadata: {name: a}, spec: {"+spec+"}}"), o); err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, r := range Check(o) {
			got = append(got, r.Field)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("{%s}: refused %v, want %q", spec, Check(o), want)
		}
	}
	config := &unstructured.Unstructured{Object: object{"kind": ConfigKind, "spec": object{"valuesContent": "a: 1", "version": "2"}}}
	if got := Check(config); len(got) != 1 || got[0].Field != "spec.version" {
		t.Errorf("a HelmChartConfig with a version: refused %v", got)
	}
}

func TestSpecHasTheFieldsThatAreCarriedOut(t *testing.T) {
	var listed, decoded []string
	for _, f := range Fields() {
		if !f.Irrelevant {
			listed = append(listed, f.Name)
		}
	}
	for f := range reflect.TypeFor[Spec]().Fields() {
		decoded = append(decoded, strings.Split(f.Tag.Get("json"), ",")[0])
	}
	slices.Sort(listed)
	if slices.Sort(decoded); !slices.Equal(listed, decoded) {
		t.Errorf("the table has\n%v\nand Spec\n%v", listed, decoded)
	}
}

//go:generate go test . -run TestManual -rewrite-docs
func TestManual(t *testing.T) {
	table := "| field | also in a HelmChartConfig | effect |\n| --- | --- | --- |\n"
	for _, f := range Fields() {
		table += fmt.Sprintf("| `%s` | %s | %s |\n", f.Name, map[bool]string{true: "yes"}[f.InConfig], f.Effect)
	}
	manualtest.Generated(t, "docs/use/manifests.md", "fields", table)
}
