// Package profile reads a KubeSchedulerConfiguration and turns each of its profiles into a list of
// plugins. Whatever the file asks for that the scheduler does not carry out is an error.
package profile

import (
	"slices"
	"time"

	configv1 "k8s.io/kube-scheduler/config/v1"

	"github.com/xebec-io/xebec/scheduler/framework"
	"github.com/xebec-io/xebec/scheduler/internal/devices"
	"github.com/xebec-io/xebec/scheduler/internal/shape"
	"github.com/xebec-io/xebec/scheduler/internal/volumes"
	"github.com/xebec-io/xebec/scheduler/plugins"
)

// Config is a checked KubeSchedulerConfiguration with its defaults filled in.
type Config struct {
	InitialBackoff, MaxBackoff time.Duration // between the attempts for one pod
	Profiles                   []Profile
}

// Profile says how the pods with one schedulerName are scheduled.
type Profile struct {
	Name string
	// NodesToScore is the percentage of the nodes at which the search for feasible ones ends. With
	// 0 it depends on the size of the cluster.
	NodesToScore int
	Plugins      []framework.Plugin
	Preemption   *Preemption // nil if it is disabled
	Devices      devices.Args
	Volumes      volumes.Args

	selection selection
}

// With returns the profile with the plugins that depend on the caches of a running scheduler, as far
// as the profile enables them. They filter in the order of kube-scheduler.
func (p Profile) With(volumes []framework.Plugin, devices framework.Plugin) Profile {
	at := slices.IndexFunc(p.Plugins, func(other framework.Plugin) bool { return other.Name == "PodTopologySpread" })
	volumes = slices.Clone(volumes)
	for i, plugin := range volumes {
		volumes[i] = p.selection.apply(plugin)
	}
	p.Plugins = slices.Concat(p.Plugins[:at], volumes, p.Plugins[at:], []framework.Plugin{p.selection.apply(devices)})
	return p
}

// Preemption limits the search for nodes with victims. It ends at the larger of the two numbers.
type Preemption struct {
	CandidatePercentage, Candidates int
}

// Default returns Kubernetes' default configuration, with one profile of this name.
func Default(name string) Config {
	return Config{
		InitialBackoff: time.Second,
		MaxBackoff:     10 * time.Second,
		Profiles:       []Profile{defaultProfile(name)},
	}
}

func defaultProfile(name string) Profile {
	return Profile{
		Name:       name,
		Plugins:    plugins.All(),
		Preemption: &Preemption{CandidatePercentage: 10, Candidates: 100},
		Devices:    devices.Args{FilterTimeout: 10 * time.Second, BindingTimeout: 10 * time.Minute},
		Volumes: volumes.Args{
			BindTimeout: 10 * time.Minute,
			Shape:       []configv1.UtilizationShapePoint{{Utilization: 0, Score: shape.MaxScore}, {Utilization: 100, Score: 0}},
		},
	}
}
