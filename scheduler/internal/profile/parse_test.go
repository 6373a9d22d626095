package profile

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

const header = "apiVersion: kubescheduler.config.k8s.io/v1\nkind: KubeSchedulerConfiguration\n"

func withPlugins(plugins string) string { return header + "profiles: [{plugins: {" + plugins + "}}]" }

func withArgs(name, args string) string {
	return header + "profiles: [{pluginConfig: [{name: " + name + ", args: {" + args + "}}]}]"
}

// steps describes what a plugin of a profile does.
func steps(p Profile, name string) string {
	var does []string
	for _, plugin := range p.Plugins {
		if plugin.Name == name && plugin.Filter != nil {
			does = append(does, "filter")
		}
		if plugin.Name == name && plugin.Score != nil {
			does = append(does, fmt.Sprint("score*", plugin.Weight))
		}
	}
	if name == preemptionName && p.Preemption != nil {
		does = append(does, "preempt")
	}
	return strings.Join(does, " ")
}

func TestSelection(t *testing.T) {
	const fixed = "{name: SchedulingGates}, {name: PrioritySort}, {name: DefaultBinder}"
	for _, test := range []struct{ plugins, name, want string }{
		{"", "TaintToleration", "filter score*3"},
		{"", preemptionName, "preempt"},
		{"postFilter: {disabled: [{name: '*'}]}", preemptionName, ""},
		{"multiPoint: {disabled: [{name: DefaultPreemption}, {name: VolumeZone}]}", preemptionName, ""},
		{"score: {disabled: [{name: TaintToleration}]}", "TaintToleration", "filter"},
		{"filter: {disabled: [{name: NodeAffinity}]}, preFilter: {disabled: [{name: NodeAffinity}]}", "NodeAffinity", "score*2"},
		{"multiPoint: {enabled: [{name: TaintToleration, weight: 7}]}", "TaintToleration", "filter score*7"},
		{"multiPoint: {enabled: [{name: TaintToleration}]}", "TaintToleration", "filter score*1"},
		{"multiPoint: {enabled: [{name: ImageLocality, weight: 7}]}, score: {enabled: [{name: ImageLocality, weight: 9}]}", "ImageLocality", "score*9"},
		{"score: {disabled: [{name: '*'}], enabled: [{name: NodeResourcesFit, weight: 5}]}", "NodeResourcesFit", "filter score*5"},
		{"score: {disabled: [{name: '*'}], enabled: [{name: NodeResourcesFit}]}", "ImageLocality", ""},
		{"multiPoint: {disabled: [{name: '*'}], enabled: [" + fixed + "]}, filter: {enabled: [{name: NodeAffinity}]}", "NodeAffinity", "filter"},
	} {
		c, err := Parse([]byte(withPlugins(test.plugins)))
		if err != nil {
			t.Errorf("%s: %v", test.plugins, err)
		} else if got := steps(c.Profiles[0], test.name); got != test.want {
			t.Errorf("%s: %s does %q, want %q", test.plugins, test.name, got, test.want)
		}
	}
}

func TestSettings(t *testing.T) {
	c, err := Parse([]byte(header + `
podInitialBackoffSeconds: 2
podMaxBackoffSeconds: 60
percentageOfNodesToScore: 30
profiles:
- schedulerName: a
  pluginConfig: [{name: DefaultPreemption, args: {kind: DefaultPreemptionArgs, minCandidateNodesAbsolute: 5}}]
- schedulerName: b
  percentageOfNodesToScore: 70
  pluginConfig: [{name: DynamicResources, args: {filterTimeout: 3s}}]`))
	if err != nil {
		t.Fatal(err)
	}
	a, b := c.Profiles[0], c.Profiles[1]
	if c.InitialBackoff != 2*time.Second || c.MaxBackoff != time.Minute || a.NodesToScore != 30 || b.NodesToScore != 70 ||
		*a.Preemption != (Preemption{10, 5}) || *b.Preemption != (Preemption{10, 100}) ||
		b.Devices.FilterTimeout != 3*time.Second || b.Devices.BindingTimeout != 10*time.Minute {
		t.Errorf("parsed %+v", c)
	}
	if c, err = Parse([]byte(header)); err != nil || len(c.Profiles) != 1 || c.Profiles[0].Name != "default-scheduler" {
		t.Errorf("a file without profiles gives %+v, %v", c, err)
	}
}

var refused = []struct{ file, want string }{
	{"", "must have apiVersion"},
	{"[", "yaml"},
	{strings.Replace(header, "v1", "v1beta3", 1), "must have apiVersion kubescheduler.config.k8s.io/v1"},
	{header + "extenders: [{urlPrefix: x}]", "extenders is not supported"},
	{header + "leaderElection: {leaderElect: false}", "leaderElection is not supported"},
	{header + "profiles: [{schedulername: a}]", `unknown field "profiles[0].schedulername"`},
	{header + "podInitialBackoffSeconds: 11", "podMaxBackoffSeconds (10)"},
	{header + "percentageOfNodesToScore: 101", "percentageOfNodesToScore 101"},
	{header + "profiles: [{schedulerName: a}, {}]", "profiles[1]: schedulerName is required"},
	{header + "profiles: [{schedulerName: a}, {schedulerName: a}]", `another profile has the schedulerName "a"`},
	{header + "profiles: [{pluginConfig: [{name: NodeAffinity}, {name: NodeAffinity}]}]", "NodeAffinity is listed twice"},
	{withPlugins("multiPoint: {enabled: [{name: Coscheduling}]}"), `plugins.multiPoint: plugin "Coscheduling" is not implemented`},
	{withPlugins("score: {disabled: [{name: ImageLocalty}]}"), `"ImageLocalty" is not implemented`},
	{withPlugins("permit: {enabled: [{name: NodePorts}]}"), "plugins.permit: NodePorts does not have this extension point"},
	{withPlugins("multiPoint: {disabled: [{name: '*'}]}"), "DefaultBinder cannot be disabled"},
	{withPlugins("preScore: {disabled: [{name: InterPodAffinity}]}"), "InterPodAffinity must be enabled or disabled together with its score step"},
	{withPlugins("filter: {enabled: [{name: NodeAffinity, weight: 2}]}"), "the weight of NodeAffinity has no effect"},
	{withPlugins("score: {enabled: [{name: NodeAffinity, weight: -1}]}"), "must not be negative"},
	{withPlugins("score: {enabled: [{name: NodeAffinity}, {name: NodeAffinity}]}"), "enabled twice"},
	{withArgs("Coscheduling", "permitWaitingTimeSeconds: 1"), `"Coscheduling" is not implemented`},
	{withArgs("VolumeBinding", "bindTimeoutSeconds: -1"), "bindTimeoutSeconds -1 must be from 0"},
	{withArgs("VolumeBinding", "shape: [{utilization: 0, score: 11}]"), "shape[0]: score must be"},
	{withArgs("VolumeZone", "zone: a"), "takes no arguments"},
	{withArgs("NodePorts", ""), "NodePorts takes no arguments"},
	{withArgs("NodeAffinity", "kind: NodeResourcesFitArgs"), "must be NodeAffinityArgs"},
	{withArgs("NodeAffinity", "addedAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: a, operator: Is}]}]}}"), "addedAffinity"},
	{withArgs("DefaultPreemption", "minCandidateNodesPercentage: 0, minCandidateNodesAbsolute: 0"), "more than 0"},
	{withArgs("DynamicResources", "bindingTimeout: 0s"), "at least 1s"},
	{withPlugins("preBind: {disabled: [{name: DynamicResources}]}"), "together with its filter step"},
	{withArgs("InterPodAffinity", "hardPodAffinityWeight: 101"), "hardPodAffinityWeight 101"},
	{withArgs("NodeResourcesFit", "strategy: x"), `pluginConfig NodeResourcesFit: unknown field "strategy"`},
	{withArgs("NodeResourcesFit", "ignoredResources: [cpu]"), "not an extended resource"},
	{withArgs("NodeResourcesFit", "ignoredResourceGroups: [a/b]"), "not a domain"},
	{withArgs("NodeResourcesFit", "scoringStrategy: {type: Fullest}"), `type "Fullest"`},
	{withArgs("NodeResourcesFit", "scoringStrategy: {type: MostAllocated, resources: [{name: cpu, weight: 101}]}"), "at most 100"},
	{withArgs("NodeResourcesFit", "scoringStrategy: {type: MostAllocated, requestedToCapacityRatio: {}}"), "needs type RequestedToCapacityRatio"},
	{withArgs("NodeResourcesFit", "scoringStrategy: {type: RequestedToCapacityRatio}"), "at least one point"},
	{withArgs("NodeResourcesFit", "scoringStrategy: {type: RequestedToCapacityRatio, requestedToCapacityRatio: {shape: [{utilization: 5}, {utilization: 5}]}}"), "increasing order"},
	{withArgs("NodeResourcesFit", "scoringStrategy: {type: RequestedToCapacityRatio, requestedToCapacityRatio: {shape: [{score: 11}]}}"), "from 0 to 10"},
	{withArgs("NodeResourcesBalancedAllocation", "resources: [{name: cpu}, {name: cpu}]"), "cpu is listed twice"},
	{withArgs("PodTopologySpread", "defaultConstraints: [{}]"), "need defaultingType List"},
	{withArgs("PodTopologySpread", "defaultingType: List, defaultConstraints: [{maxSkew: 1, topologyKey: z, whenUnsatisfiable: DoNotSchedule, labelSelector: {}}]"), "labelSelector"},
}

func TestRefusals(t *testing.T) {
	for _, test := range refused {
		if _, err := Parse([]byte(test.file)); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s\ngot %v, want an error with %q", test.file, err, test.want)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, test := range refused {
		f.Add([]byte(test.file))
	}
	f.Add([]byte(header))
	f.Fuzz(func(t *testing.T, data []byte) {
		if c, err := Parse(data); err == nil && (len(c.Profiles) == 0 || c.InitialBackoff <= 0 || c.MaxBackoff < c.InitialBackoff) {
			t.Errorf("accepted %+v", c)
		}
	})
}
