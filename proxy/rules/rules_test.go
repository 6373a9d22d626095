package rules

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"sigs.k8s.io/yaml"
)

// TestBuild runs the transcripts in testdata: "service", "endpoints" and "pod" take an object as
// YAML, "table" prints what a node does with all of them so far. Run with -rewrite to accept new
// output. "node" takes a Node, and prints all details of its table.
func TestBuild(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		var (
			services []*corev1.Service
			list     []*discoveryv1.EndpointSlice
			pods     []*corev1.Pod
		)
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			switch d.Cmd {
			case "service":
				s := &corev1.Service{}
				if err := yaml.UnmarshalStrict([]byte(d.Input), s); err != nil {
					d.Fatalf(t, "%v", err)
				}
				services = slices.DeleteFunc(services, func(o *corev1.Service) bool { return o.Name == s.Name })
				services = append(services, s)
			case "endpoints":
				s := &discoveryv1.EndpointSlice{AddressType: discoveryv1.AddressTypeIPv4}
				if err := yaml.UnmarshalStrict([]byte(d.Input), s); err != nil {
					d.Fatalf(t, "%v", err)
				}
				list = slices.DeleteFunc(list, func(o *discoveryv1.EndpointSlice) bool { return o.Name == s.Name })
				list = append(list, s)
			case "pod":
				p := &corev1.Pod{}
				if err := yaml.UnmarshalStrict([]byte(d.Input), p); err != nil {
					d.Fatalf(t, "%v", err)
				}
				pods = append(pods, p)
			case "table":
				node := "n1"
				d.MaybeScanArgs(t, "node", &node)
				table := Build(node, services, list)
				table.AddHostPorts(node, pods)
				return print(table, func(Target) string { return "" })
			case "node":
				var node Node
				if err := yaml.UnmarshalStrict([]byte(d.Input), &node); err != nil {
					d.Fatalf(t, "%v", err)
				}
				table := node.Build(services, list)
				refused := node.AddHostPorts(table, pods)
				return print(table, details) + fmt.Sprintf("local endpoints: %d, refused: %q\n", node.LocalEndpoints(list), refused)
			default:
				d.Fatalf(t, "unknown command %s", d.Cmd)
			}
			return ""
		})
	})
}

func details(t Target) (text string) {
	if t.Drop {
		text += " drop"
	}
	if t.Internal != nil {
		text += fmt.Sprint(" internal=", t.Internal)
	}
	if t.Restricted {
		text += fmt.Sprint(" sources=", t.Sources)
	}
	if t.Terminating != nil {
		text += fmt.Sprint(" terminating=", t.Terminating)
	}
	if t.Serving != nil {
		text += fmt.Sprint(" serving=", t.Serving)
	}
	return text
}

func print(t Table, more func(Target) string) string {
	var lines []string
	for f, target := range t {
		line := fmt.Sprintf("%s:%d/%s ->", f.Address, f.Port, f.Protocol)
		for _, e := range target.Endpoints {
			line += " " + e.String()
		}
		if len(target.Endpoints) == 0 {
			line += " refused"
		}
		if target.Affinity > 0 {
			line += fmt.Sprintf(" affinity=%s", target.Affinity)
		}
		if target.Masquerade {
			line += " masquerade"
		}
		lines = append(lines, line+more(target)+"\n")
	}
	slices.Sort(lines)
	return strings.Join(lines, "")
}
