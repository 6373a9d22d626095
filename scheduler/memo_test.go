package scheduler

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/scheduler/framework"
)

// templates are pod specs that differ in one thing each that a memo's key must hold.
var templates = func() (specs []string) {
	for _, when := range []string{"DoNotSchedule", "ScheduleAnyway"} {
		spread := func(key, more string) string {
			return fmt.Sprintf("{topologyKey: %s, maxSkew: 1, whenUnsatisfiable: %s, labelSelector: {matchLabels: {owner: a}}%s}", key, when, more)
		}
		zones := "topologySpreadConstraints: [" + spread(corev1.LabelTopologyZone, ", nodeTaintsPolicy: Honor") + "]"
		specs = append(specs, zones, zones+", tolerations: [{operator: Exists}]", zones+", nodeSelector: {rack: '1'}",
			zones+", affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: rack, operator: Exists}]}]}}}",
			"topologySpreadConstraints: ["+spread(corev1.LabelTopologyZone, "")+"]",
			"topologySpreadConstraints: ["+spread(corev1.LabelTopologyZone, "")+", "+spread("rack", "")+"]",
			"topologySpreadConstraints: ["+spread(corev1.LabelHostname, ", matchLabelKeys: [version]")+"]")
	}
	for _, kind := range []string{"podAffinity", "podAntiAffinity"} {
		for _, term := range []string{
			"topologyKey: rack", "topologyKey: rack, labelSelector: {}", "topologyKey: rack, labelSelector: {matchLabels: {owner: b}}",
			"topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {owner: b}}",
			"topologyKey: rack, labelSelector: {matchLabels: {owner: b}}, namespaceSelector: {}",
			"topologyKey: rack, labelSelector: {matchLabels: {owner: b}}, namespaceSelector: {matchLabels: {team: '1'}}",
		} {
			specs = append(specs, fmt.Sprintf("affinity: {%s: {requiredDuringSchedulingIgnoredDuringExecution: [{%s}]}}", kind, term))
			for _, weight := range []int{1, 70} {
				specs = append(specs, fmt.Sprintf("affinity: {%s: {preferredDuringSchedulingIgnoredDuringExecution: [{weight: %d, podAffinityTerm: {%s}}]}}", kind, weight, term))
			}
		}
	}
	return append(specs, "")
}()

func podOf(t testing.TB, meta metav1.ObjectMeta, template string) *framework.Pod {
	pod := &corev1.Pod{ObjectMeta: meta}
	if err := yaml.UnmarshalStrict([]byte("{containers: [{name: app, image: app}], "+template+"}"), &pod.Spec); err != nil {
		t.Fatal(err)
	}
	pod.UID = types.UID(meta.Name)
	p, err := framework.NewPod(pod)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// Every plugin filters and scores alike with and without the memo, while the cluster changes.
func TestMemoChangesNoResult(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	pick := func(options ...string) string { return options[random.IntN(len(options))] }
	teams := map[string]string{}
	cluster := newState(framework.Snapshot{
		WorkloadSelector: byOwnerLabel, NamespaceLabels: func(name string) labels.Set { return labels.Set{"team": teams[name]} },
	})
	nodeName := func() string { return fmt.Sprint("node-", random.IntN(12)) }
	setNode := func() {
		name := nodeName()
		node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{
			corev1.LabelHostname: name, corev1.LabelTopologyZone: pick("1", "2", "3"), pick("rack", "rack", "shelf"): pick("1", "2", "3"),
		}}}
		if old := cluster.snapshot().Node(name); old != nil && random.IntN(2) == 0 {
			node.Labels = old.Labels
		}
		if random.IntN(3) == 0 {
			node.Spec.Taints = []corev1.Taint{{Key: "dedicated", Effect: corev1.TaintEffectNoSchedule}}
		}
		cluster.setNode(node)
	}
	newPod := func() *framework.Pod {
		return podOf(t, metav1.ObjectMeta{
			Name: fmt.Sprint(random.IntN(30)), Namespace: pick("x", "y"), Labels: map[string]string{"owner": pick("a", "b"), "version": pick("1", "2")},
		}, pick(templates...))
	}
	plugins := newTestCycle().Plugins
	for step := range 4000 {
		switch n := random.IntN(200); {
		case step < 20 || n < 2:
			setNode()
		case n < 3:
			cluster.removeNode(nodeName())
		case n < 8:
			teams[pick("x", "y")] = pick("1", "2")
		case n < 40:
			cluster.removePod(newPod().UID)
		case n < 100:
			p := newPod()
			p.Spec.NodeName = nodeName()
			cluster.setPod(p)
		}
		pod, with := newPod(), cluster.snapshot().Snapshot
		without := *with
		without.Memo = nil
		for _, p := range plugins {
			if got, want := verdicts(p, pod, with), verdicts(p, pod, &without); !slices.Equal(got, want) {
				t.Fatalf("step %d, plugin %s, pod %v:\nwith the memo %q\nwithout it %q", step, p.Name, pod.Pod, got, want)
			}
		}
	}
}

func verdicts(p framework.Plugin, pod *framework.Pod, cluster *framework.Snapshot) (list []string) {
	if p.Score != nil {
		list = append(list, fmt.Sprint(p.Score(pod, cluster, cluster.Nodes)))
	}
	if p.Filter == nil {
		return list
	}
	if reasons := p.Filter(pod, cluster); reasons != nil {
		for _, node := range cluster.Nodes {
			list = append(list, fmt.Sprint(reasons(node)))
		}
	}
	return list
}

// BenchmarkPlace places the pods of one workload on 5,000 nodes that have 30 other pods each. It
// keeps the latest 1,000 of them.
func BenchmarkPlace(b *testing.B) {
	const nodes, kept = 5000, 1000
	const selected = "topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {owner: web}}"
	for _, c := range []struct{ name, template string }{
		{"default", ""},
		{"spread", "topologySpreadConstraints: [{maxSkew: 1, whenUnsatisfiable: DoNotSchedule, " + selected + "}]"},
		{"anti-affinity", "affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{" + selected + "}]}}"},
		{"preferred", "affinity: {podAntiAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [{weight: 1, podAffinityTerm: {" + selected + "}}]}}"},
	} {
		b.Run(c.name, func(b *testing.B) {
			cluster, search := largeCluster(nodes), newTestCycle()
			copyOf := func(template *framework.Pod, name, owner string) *framework.Pod {
				p, err := framework.NewPod(&corev1.Pod{
					ObjectMeta: metav1.ObjectMeta{Name: name, UID: types.UID(name), Labels: map[string]string{"owner": owner}}, Spec: template.Spec,
				})
				if err != nil {
					b.Fatal(err)
				}
				return p
			}
			plain, template := podOf(b, metav1.ObjectMeta{}, ""), podOf(b, metav1.ObjectMeta{}, c.template)
			for i, node := range cluster.snapshot().Nodes {
				for j := range 30 {
					cluster.assume(copyOf(plain, fmt.Sprint(i, "-", j), fmt.Sprint((i*30+j)%3000)), node.Name)
				}
			}
			for i := 0; b.Loop(); i++ {
				p := copyOf(template, fmt.Sprint(i), "web")
				node, problem := search.place(p, cluster.snapshot())
				if problem != nil {
					b.Fatal(problem)
				}
				cluster.assume(p, node.Name)
				cluster.removePod(types.UID(fmt.Sprint(i - kept)))
			}
		})
	}
}
