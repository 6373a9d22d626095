package profile

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	configv1 "k8s.io/kube-scheduler/config/v1"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/scheduler/framework"
	"github.com/xebec-io/xebec/scheduler/internal/devices"
	"github.com/xebec-io/xebec/scheduler/internal/volumes"
	"github.com/xebec-io/xebec/scheduler/plugins"
)

// point is the name of an extension point in the file.
type point string

const (
	multiPoint point = "multiPoint"
	preEnqueue point = "preEnqueue"
	queueSort  point = "queueSort"
	preFilter  point = "preFilter"
	filter     point = "filter"
	postFilter point = "postFilter"
	preScore   point = "preScore"
	score      point = "score"
	reserve    point = "reserve"
	preBind    point = "preBind"
	bind       point = "bind"
)

const preemptionName = "DefaultPreemption"

// builtIn are the plugins of Kubernetes that are a fixed part of the scheduler here.
var builtIn = map[string]point{"SchedulingGates": preEnqueue, "PrioritySort": queueSort, "DefaultBinder": bind}

// points maps each extension point of a plugin to the one that switches it. A plugin's preFilter,
// for example, is part of its filter and cannot be switched by itself.
type points map[point]point

// known returns the extension points of all plugins, by name.
func known() map[string]points {
	all := map[string]points{
		preemptionName: {postFilter: postFilter, preEnqueue: postFilter},
		devices.Name:   {preEnqueue: filter, preFilter: filter, filter: filter, reserve: filter, preBind: filter, postFilter: postFilter, score: score},
		"NodeName":     {filter: filter}, // never has an effect: a pod with spec.nodeName is bound

		volumes.BindingName: {preFilter: filter, filter: filter, reserve: filter, preBind: filter, preScore: score, score: score},
	}
	for _, name := range []string{volumes.RestrictionsName, volumes.LimitsName, volumes.ZoneName} {
		all[name] = points{preFilter: filter, filter: filter}
	}
	for name, at := range builtIn {
		all[name] = points{at: at}
	}
	for _, p := range plugins.All() {
		all[p.Name] = points{}
		if p.Filter != nil {
			all[p.Name][preFilter], all[p.Name][filter] = filter, filter
		}
		if p.Score != nil {
			all[p.Name][preScore], all[p.Name][score] = score, score
		}
	}
	return all
}

func pointsOf(name string) (points, error) {
	all := known()
	if all[name] == nil {
		return nil, fmt.Errorf("plugin %q is not implemented; there are %s", name, strings.Join(slices.Sorted(maps.Keys(all)), ", "))
	}
	return all[name], nil
}

// selection is the field plugins of a profile. All plugins are enabled by default; multiPoint
// overrides that, and each other extension point overrides multiPoint.
type selection map[point]configv1.PluginSet

func newSelection(p configv1.Plugins) selection {
	return selection{
		multiPoint: p.MultiPoint, preEnqueue: p.PreEnqueue, queueSort: p.QueueSort, preFilter: p.PreFilter, filter: p.Filter,
		postFilter: p.PostFilter, preScore: p.PreScore, score: p.Score, reserve: p.Reserve, preBind: p.PreBind, bind: p.Bind,
		"permit": p.Permit, "postBind": p.PostBind,
		"placementGenerate": p.PlacementGenerate, "placementScore": p.PlacementScore, "podGroupPostFilter": p.PodGroupPostFilter,
	}
}

func find(list []configv1.Plugin, name string) *configv1.Plugin {
	if i := slices.IndexFunc(list, func(p configv1.Plugin) bool { return p.Name == name }); i >= 0 {
		return &list[i]
	}
	return nil
}

// setting returns what one extension point says about a plugin, and whether it says anything.
func (s selection) setting(name string, at point) (enabled, stated bool) {
	if find(s[at].Enabled, name) != nil {
		return true, true
	}
	return false, find(s[at].Disabled, name) != nil || find(s[at].Disabled, "*") != nil
}

func (s selection) enabled(name string, at point) bool {
	for _, at := range []point{at, multiPoint} {
		if enabled, stated := s.setting(name, at); stated {
			return enabled
		}
	}
	return true
}

// apply returns p with its weight, and without the steps that are disabled.
func (s selection) apply(p framework.Plugin) framework.Plugin {
	if !s.enabled(p.Name, filter) {
		p.PreFilter, p.Filter, p.Reserve = nil, nil, nil
	}
	if !s.enabled(p.Name, postFilter) {
		p.PostFilter = nil
	}
	if !s.enabled(p.Name, score) {
		p.Score = nil
	}
	for _, at := range []point{multiPoint, score} {
		if entry := find(s[at].Enabled, p.Name); entry != nil {
			p.Weight = max(1, int64(ptr.Deref(entry.Weight, 0))) // as in Kubernetes, not the default weight
		}
	}
	return p
}

// check returns an error, which starts with an extension point, for a selection that apply cannot
// carry out.
func (s selection) check() error {
	for _, at := range slices.Sorted(maps.Keys(s)) {
		if err := s.checkLists(at); err != nil {
			return fmt.Errorf("%s: %w", at, err)
		}
	}
	all := known()
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if at, ok := builtIn[name]; ok && !s.enabled(name, at) {
			return fmt.Errorf("%s: %s cannot be disabled: add it to the enabled plugins", at, name)
		}
		for _, at := range slices.Sorted(maps.Keys(all[name])) {
			if enabled, stated := s.setting(name, at); stated && enabled != s.enabled(name, all[name][at]) {
				return fmt.Errorf("%s: %s must be enabled or disabled together with its %s step: use multiPoint", at, name, all[name][at])
			}
		}
	}
	return nil
}

func (s selection) checkLists(at point) error {
	for i, p := range s[at].Enabled {
		has, err := pointsOf(p.Name)
		switch weight := ptr.Deref(p.Weight, 0); {
		case err != nil:
			return err
		case at != multiPoint && has[at] == "":
			return fmt.Errorf("%s does not have this extension point", p.Name)
		case find(s[at].Enabled[:i], p.Name) != nil:
			return fmt.Errorf("%s is enabled twice", p.Name)
		case weight < 0:
			return fmt.Errorf("the weight of %s must not be negative", p.Name)
		case weight > 0 && (has[score] == "" || at != multiPoint && at != score):
			return fmt.Errorf("the weight of %s has no effect here: weights belong to plugins that score, under score or multiPoint", p.Name)
		}
	}
	for _, p := range s[at].Disabled {
		if _, err := pointsOf(p.Name); err != nil && p.Name != "*" {
			return err
		}
	}
	return nil
}
