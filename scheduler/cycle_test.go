package scheduler

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/scheduler/framework"
	"github.com/xebec-io/xebec/scheduler/internal/profile"
)

// TestPlacement plays the transcripts in testdata, each on an empty cluster. Commands:
//
//	node NAME [label=value ...]  add a node with 2 CPUs, 4 GiB and 10 pods; the input is its spec
//	pod NAME [label=value ...]   schedule a pod; the input is its spec
//	try NAME ...                 like pod, but only print all nodes that it may get
//	scores NAME ...              like try, but print the scores of the plugin that plugin= names
//	preempt NAME ...             print the victims of a pod that fits nowhere, and nominate it
//	gone NAME                    end a pod
//	profile NAME                 schedule with the profile in the input from now on
//	budget NAME allowed=N        add a disruption budget for the pods with the label app=NAME
//
// The input of node and pod may have the object's status under the key status. Further arguments
// for pods: on=NODE (it runs there already), priority=N, started=SECONDS, and owner=NAME, a label
// that makes it part of a workload.
func TestPlacement(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		s := &script{cluster: newState(framework.Snapshot{WorkloadSelector: byOwnerLabel}), cycle: newTestCycle()}
		datadriven.RunTest(t, path, s.run)
	})
}

func newTestCycle() *cycle {
	return &cycle{Profile: profile.Default("test").Profiles[0], random: rand.New(rand.NewPCG(1, 1))}
}

func byOwnerLabel(pod *framework.Pod) labels.Selector {
	if owner, ok := pod.Labels["owner"]; ok {
		return labels.SelectorFromSet(labels.Set{"owner": owner})
	}
	return labels.Everything()
}

type script struct {
	cluster *state
	cycle   *cycle
	budgets []*policyv1.PodDisruptionBudget
}

// command is one parsed command of a transcript.
type command struct {
	*datadriven.TestData
	t       *testing.T
	meta    metav1.ObjectMeta
	options map[string]string
}

func parseCommand(t *testing.T, d *datadriven.TestData) command {
	name := d.CmdArgs[0].Key
	c := command{d, t, metav1.ObjectMeta{Namespace: "default", Name: name, UID: types.UID(name), Labels: map[string]string{}}, map[string]string{}}
	for _, arg := range d.CmdArgs[1:] {
		switch value := strings.Join(arg.Vals, ""); arg.Key {
		case "on", "priority", "started", "allowed", "plugin":
			c.options[arg.Key] = value
		default:
			c.meta.Labels[arg.Key] = value
		}
	}
	return c
}

func (c command) number(option string) int32 {
	n, err := strconv.ParseInt(c.options[option], 10, 32)
	if err != nil && c.options[option] != "" {
		c.t.Fatalf("%s: %v", c.Pos, err)
	}
	return int32(n)
}

func (c command) decode(into any) {
	if err := yaml.UnmarshalStrict([]byte(c.Input), into); err != nil {
		c.t.Fatalf("%s: %v", c.Pos, err)
	}
}

func (c command) node() *corev1.Node {
	var input struct {
		corev1.NodeSpec
		Status corev1.NodeStatus `json:"status"`
	}
	input.Status.Allocatable = allocatable("2", "4Gi", "10")
	c.decode(&input)
	c.meta.Labels[corev1.LabelHostname] = c.meta.Name
	return &corev1.Node{ObjectMeta: c.meta, Spec: input.NodeSpec, Status: input.Status}
}

func (c command) pod() *framework.Pod {
	var input struct {
		corev1.PodSpec
		Status corev1.PodStatus `json:"status"`
	}
	c.decode(&input)
	if len(input.Containers) == 0 {
		input.Containers = []corev1.Container{{Name: "app"}}
	}
	input.NodeName, input.Priority = c.options["on"], new(c.number("priority"))
	if c.options["started"] != "" {
		input.Status.StartTime = new(metav1.Unix(int64(c.number("started")), 0))
	}
	pod, err := framework.NewPod(&corev1.Pod{ObjectMeta: c.meta, Spec: input.PodSpec, Status: input.Status})
	if err != nil {
		c.t.Fatalf("%s: %v", c.Pos, err)
	}
	return pod
}

func (s *script) run(t *testing.T, d *datadriven.TestData) string {
	c := parseCommand(t, d)
	switch d.Cmd {
	case "node":
		s.cluster.setNode(c.node())
	case "gone":
		s.cluster.removePod(c.meta.UID)
		s.cluster.nominate(c.meta.UID, nomination{})
	case "profile":
		config, err := profile.Parse([]byte("apiVersion: kubescheduler.config.k8s.io/v1\nkind: KubeSchedulerConfiguration\nprofiles: [{" + d.Input + "}]"))
		if err != nil {
			return err.Error()
		}
		s.cycle.Profile = config.Profiles[0]
	case "budget":
		s.budgets = append(s.budgets, &policyv1.PodDisruptionBudget{
			ObjectMeta: c.meta,
			Spec:       policyv1.PodDisruptionBudgetSpec{Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"app": c.meta.Name}}},
			Status:     policyv1.PodDisruptionBudgetStatus{DisruptionsAllowed: c.number("allowed")},
		})
	case "pod":
		return s.schedule(c.pod())
	case "try":
		return s.try(c.pod())
	case "scores":
		return s.scores(c.pod(), c.options["plugin"])
	case "preempt":
		return s.preempt(c.pod())
	default:
		t.Fatalf("%s: no command %q", d.Pos, d.Cmd)
	}
	return ""
}

func (s *script) schedule(pod *framework.Pod) string {
	if pod.Spec.NodeName != "" {
		s.cluster.setPod(pod)
		return ""
	}
	node, problem := s.cycle.place(pod, s.cluster.snapshot())
	if problem != nil {
		return problem.Error()
	}
	s.cluster.assume(pod, node.Name)
	return node.Name
}

func (s *script) try(pod *framework.Pod) string {
	chosen := sets.New[string]()
	for range 50 {
		node, problem := s.cycle.place(pod, s.cluster.snapshot())
		if problem != nil {
			return problem.Error()
		}
		chosen.Insert(node.Name)
	}
	return strings.Join(sets.List(chosen), " ")
}

func (s *script) scores(pod *framework.Pod, plugin string) string {
	cluster := s.cluster.snapshot()
	var out []string
	for _, p := range s.cycle.Plugins {
		if p.Name == plugin {
			for i, score := range p.Score(pod, cluster.Snapshot, cluster.Nodes) {
				out = append(out, fmt.Sprintf("%s=%d", cluster.Nodes[i].Name, score))
			}
		}
	}
	return strings.Join(out, " ")
}

func (s *script) preempt(pod *framework.Pod) string {
	cluster := s.cluster.snapshot()
	node, problem := s.cycle.place(pod, cluster)
	if problem == nil {
		return "fits on " + node.Name
	}
	nominated, victims := s.cycle.preempt(pod, cluster, problem, newBudgets(func(string) []*policyv1.PodDisruptionBudget { return s.budgets }))
	s.cluster.nominate(pod.UID, nominated)
	if len(victims) == 0 {
		return problem.Error()
	}
	out := nominated.node + ":"
	for _, victim := range victims {
		out += " " + victim.Name
	}
	return out
}

func largeCluster(nodes int) *state {
	cluster := newState(framework.Snapshot{WorkloadSelector: byOwnerLabel})
	for i := range nodes {
		name := fmt.Sprintf("node-%04d", i)
		cluster.setNode(&corev1.Node{
			ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{corev1.LabelHostname: name, corev1.LabelTopologyZone: fmt.Sprint(i % 3)}},
			Status:     corev1.NodeStatus{Allocatable: allocatable("64", "256Gi", "10000")},
		})
	}
	return cluster
}

// A large cluster is not searched to the end, and each search begins where the last one ended.
func TestSearchIsBounded(t *testing.T) {
	cluster, search, pod := largeCluster(1000), newTestCycle(), aPod(t, "p", "")
	first, _ := search.filter(pod, cluster.snapshot())
	second, _ := search.filter(pod, cluster.snapshot())
	if len(first) != 420 || len(second) != 420 || !strings.HasSuffix(second[0].Name, "0420") {
		t.Errorf("found %d, then %d nodes from %s on", len(first), len(second), second[0].Name)
	}
}

func TestOnlyTheNamedNodeIsFiltered(t *testing.T) {
	filtered := 0
	search := newTestCycle()
	search.Plugins = append([]framework.Plugin{{Filter: func(*framework.Pod, *framework.Snapshot) func(*framework.Node) []string {
		return func(*framework.Node) []string { filtered++; return nil }
	}}}, search.Plugins...)
	pod := aPod(t, "daemon", "")
	pod.Spec.Affinity = &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{RequiredDuringSchedulingIgnoredDuringExecution: &corev1.NodeSelector{
		NodeSelectorTerms: []corev1.NodeSelectorTerm{{MatchFields: []corev1.NodeSelectorRequirement{
			{Key: metav1.ObjectNameField, Operator: corev1.NodeSelectorOpIn, Values: []string{"node-0042"}},
		}}},
	}}}
	node, problem := search.place(pod, largeCluster(100).snapshot())
	if problem != nil || node.Name != "node-0042" || filtered != 1 {
		t.Errorf("filtered %d nodes, want 1; problem: %v", filtered, problem)
	}
}
