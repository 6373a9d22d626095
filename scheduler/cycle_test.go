package scheduler

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/scheduler/framework"
	"github.com/xebec-io/xebec/scheduler/plugins"
)

// TestPlacement plays the transcripts in testdata, each on an empty cluster. Commands:
//
//	node NAME [label=value ...]    add or change a node; the input is YAML for its spec; 2 CPUs, 4 GiB, 10 pods
//	pod NAME [label=value ...] [owner=O] [on=NODE]    place a pod with the input as its spec; on: it runs there already
//	gone NAME                      the pod ended
func TestPlacement(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		cluster := newState(nil)
		search := &cycle{plugins: plugins.All(), random: rand.New(rand.NewPCG(1, 1))}
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			labels, on := map[string]string{}, ""
			var owners []metav1.OwnerReference
			for _, arg := range d.CmdArgs[1:] {
				switch arg.Key {
				case "on":
					on = arg.Vals[0]
				case "owner":
					owners = []metav1.OwnerReference{{UID: types.UID(arg.Vals[0]), Controller: ptr.To(true)}}
				default:
					labels[arg.Key] = arg.Vals[0]
				}
			}
			meta := metav1.ObjectMeta{Namespace: "default", Name: d.CmdArgs[0].Key, UID: types.UID(d.CmdArgs[0].Key), Labels: labels, OwnerReferences: owners}
			parse := func(into any) {
				if err := yaml.UnmarshalStrict([]byte(d.Input), into); err != nil {
					t.Fatalf("%s: %v", d.Pos, err)
				}
			}
			switch d.Cmd {
			case "node":
				node := &corev1.Node{ObjectMeta: meta}
				node.Status.Allocatable = allocatable("2", "4Gi", "10")
				labels[corev1.LabelHostname] = meta.Name
				parse(&node.Spec)
				cluster.setNode(node)
				return ""
			case "gone":
				cluster.removePod(meta.UID)
				return ""
			case "pod":
				pod := &corev1.Pod{ObjectMeta: meta}
				parse(&pod.Spec)
				if len(pod.Spec.Containers) == 0 {
					pod.Spec.Containers = []corev1.Container{{Name: "app"}}
				}
				pod.Spec.NodeName = on
				p, err := framework.NewPod(pod)
				if err != nil {
					return err.Error() + "\n"
				}
				if on != "" {
					cluster.setPod(p)
					return ""
				}
				node, problem := search.place(p, cluster.snapshot())
				if problem != nil {
					return problem.Error() + "\n"
				}
				cluster.assume(p, node.Name)
				return node.Name + "\n"
			}
			t.Fatalf("%s: no command %q", d.Pos, d.Cmd)
			return ""
		})
	})
}

// A large cluster is not searched to the end, and each search begins where the last one ended.
func TestSearchIsBounded(t *testing.T) {
	cluster := newState(nil)
	for i := range 1000 {
		cluster.setNode(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprintf("node-%04d", i)}, Status: corev1.NodeStatus{Allocatable: allocatable("2", "4Gi", "10")}})
	}
	search := &cycle{plugins: plugins.All(), random: rand.New(rand.NewPCG(1, 1))}
	pod, err := framework.NewPod(&corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "p"}})
	if err != nil {
		t.Fatal(err)
	}
	first, _ := search.filter(pod, cluster.snapshot())
	second, _ := search.filter(pod, cluster.snapshot())
	if len(first) != 420 || len(second) != 420 || !strings.HasSuffix(second[0].Name, "0420") {
		t.Errorf("found %d, then %d nodes from %s on", len(first), len(second), second[0].Name)
	}
}

// BenchmarkPlace places pods of one owner on a cluster with 1000 nodes and 20 pods on each.
func BenchmarkPlace(b *testing.B) {
	cluster := newState(nil)
	pod := func(i int) *framework.Pod {
		p, err := framework.NewPod(&corev1.Pod{
			ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint(i), UID: types.UID(fmt.Sprint(i)), OwnerReferences: []metav1.OwnerReference{{UID: "web", Controller: ptr.To(true)}}},
			Spec:       corev1.PodSpec{Containers: []corev1.Container{{Name: "app", Image: "app"}}},
		})
		if err != nil {
			b.Fatal(err)
		}
		return p
	}
	for i := range 1000 {
		name := fmt.Sprintf("node-%04d", i)
		cluster.setNode(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}, Status: corev1.NodeStatus{Allocatable: allocatable("64", "256Gi", "10000")}})
		for j := range 20 {
			cluster.assume(pod(-i*20-j-1), name)
		}
	}
	search := &cycle{plugins: plugins.All(), random: rand.New(rand.NewPCG(1, 1))}
	for i := 0; b.Loop(); i++ {
		p := pod(i)
		node, problem := search.place(p, cluster.snapshot())
		if problem != nil {
			b.Fatal(problem)
		}
		cluster.assume(p, node.Name)
	}
}
