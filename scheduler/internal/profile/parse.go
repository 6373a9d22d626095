package profile

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	configv1 "k8s.io/kube-scheduler/config/v1"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/json"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/scheduler/framework"
	"github.com/xebec-io/xebec/scheduler/internal/devices"
	"github.com/xebec-io/xebec/scheduler/internal/shape"
	"github.com/xebec-io/xebec/scheduler/internal/volumes"
	"github.com/xebec-io/xebec/scheduler/plugins"
)

const kind = "KubeSchedulerConfiguration"

// unsupportedFields are the fields of the file that have no meaning here, with the reasons.
var unsupportedFields = []struct{ name, reason string }{
	{"extenders", "the scheduler calls no extenders"},
	{"parallelism", "one goroutine filters the nodes"},
	{"leaderElection", "the masters elect the scheduler with fixed settings"},
	{"clientConnection", "the scheduler reaches the API server within the process"},
	{"delayCacheUntilActive", "only the leader ever has caches"},
	{"enableProfiling", "the flag --profiling covers the whole process"},
	{"enableContentionProfiling", "the flag --profiling covers the whole process"},
}

// maxSeconds keeps timeouts, and the doubling of a back-off, far from overflow.
const maxSeconds = 24 * 60 * 60

// Parse reads a KubeSchedulerConfiguration in YAML or JSON.
func Parse(data []byte) (Config, error) {
	file, err := decodeFile(data)
	if err != nil {
		return Config{}, err
	}
	c := Default(corev1.DefaultSchedulerName)
	initial := ptr.Deref(file.PodInitialBackoffSeconds, int64(c.InitialBackoff/time.Second))
	limit := ptr.Deref(file.PodMaxBackoffSeconds, int64(c.MaxBackoff/time.Second))
	if initial < 1 || limit < initial || limit > maxSeconds {
		return Config{}, fmt.Errorf("podInitialBackoffSeconds (%d) and podMaxBackoffSeconds (%d) must be from 1 to %d, in this order", initial, limit, maxSeconds)
	}
	c.InitialBackoff, c.MaxBackoff, c.Profiles = time.Duration(initial)*time.Second, time.Duration(limit)*time.Second, nil

	if len(file.Profiles) == 0 {
		file.Profiles = []configv1.KubeSchedulerProfile{{}}
	}
	if len(file.Profiles) == 1 && file.Profiles[0].SchedulerName == nil {
		file.Profiles[0].SchedulerName = ptr.To(corev1.DefaultSchedulerName)
	}
	for i, spec := range file.Profiles {
		spec.PercentageOfNodesToScore = cmp.Or(spec.PercentageOfNodesToScore, file.PercentageOfNodesToScore)
		p, err := build(spec)
		if err == nil && slices.ContainsFunc(c.Profiles, func(other Profile) bool { return other.Name == p.Name }) {
			err = fmt.Errorf("another profile has the schedulerName %q", p.Name)
		}
		if err != nil {
			return Config{}, fmt.Errorf("profiles[%d]: %w", i, err)
		}
		c.Profiles = append(c.Profiles, p)
	}
	return c, nil
}

func decodeFile(data []byte) (file configv1.KubeSchedulerConfiguration, err error) {
	if data, err = yaml.YAMLToJSONStrict(data); err != nil {
		return file, err
	}
	var fields map[string]any
	if err := decodeStrict(data, &fields); err != nil {
		return file, err
	}
	if fields["apiVersion"] != configv1.SchemeGroupVersion.String() || fields["kind"] != kind {
		return file, fmt.Errorf("the file must have apiVersion %s and kind %s", configv1.SchemeGroupVersion, kind)
	}
	for _, field := range unsupportedFields {
		if _, ok := fields[field.name]; ok {
			return file, fmt.Errorf("%s is not supported, because %s: remove it", field.name, field.reason)
		}
	}
	return file, decodeStrict(data, &file)
}

// decodeStrict rejects unknown fields by their path.
func decodeStrict(data []byte, into any) error {
	problems, err := json.UnmarshalStrict(data, into)
	return errors.Join(append(problems, err)...)
}

func build(spec configv1.KubeSchedulerProfile) (Profile, error) {
	p := defaultProfile(ptr.Deref(spec.SchedulerName, ""))
	if p.Name == "" {
		return p, errors.New("schedulerName is required")
	}
	if p.NodesToScore = int(ptr.Deref(spec.PercentageOfNodesToScore, 0)); p.NodesToScore < 0 || p.NodesToScore > 100 {
		return p, fmt.Errorf("percentageOfNodesToScore %d must be from 0 to 100", p.NodesToScore)
	}
	for i, config := range spec.PluginConfig {
		if slices.ContainsFunc(spec.PluginConfig[:i], func(other configv1.PluginConfig) bool { return other.Name == config.Name }) {
			return p, fmt.Errorf("pluginConfig: %s is listed twice", config.Name)
		}
		if err := p.configure(config); err != nil {
			return p, fmt.Errorf("pluginConfig %s: %w", config.Name, err)
		}
	}
	p.selection = newSelection(ptr.Deref(spec.Plugins, configv1.Plugins{}))
	if err := p.selection.check(); err != nil {
		return p, fmt.Errorf("plugins.%w", err)
	}
	for i, plugin := range p.Plugins {
		p.Plugins[i] = p.selection.apply(plugin)
	}
	if !p.selection.enabled(preemptionName, postFilter) {
		p.Preemption = nil
	}
	return p, nil
}

// configure applies the arguments of one plugin.
func (p *Profile) configure(config configv1.PluginConfig) error {
	if _, err := pointsOf(config.Name); err != nil {
		return err
	}
	decode := func(args any) error {
		if config.Args.Raw == nil {
			return nil
		}
		if err := decodeStrict(config.Args.Raw, args); err != nil {
			return err
		}
		if got := args.(runtime.Object).GetObjectKind().GroupVersionKind().Kind; got != "" && got != config.Name+"Args" {
			return fmt.Errorf("kind %s must be %sArgs", got, config.Name)
		}
		return nil
	}
	switch config.Name {
	case preemptionName:
		return p.Preemption.configure(decode)
	case devices.Name:
		return p.configureDevices(decode)
	case volumes.BindingName:
		return p.configureVolumes(decode)
	}
	plugin, err := plugins.Configure(config.Name, decode)
	if err != nil {
		return err
	}
	p.Plugins[slices.IndexFunc(p.Plugins, func(other framework.Plugin) bool { return other.Name == config.Name })] = plugin
	return nil
}

func (p *Profile) configureDevices(decode func(any) error) error {
	var args configv1.DynamicResourcesArgs
	if err := decode(&args); err != nil {
		return err
	}
	if args.FilterTimeout != nil {
		p.Devices.FilterTimeout = args.FilterTimeout.Duration
	}
	if args.BindingTimeout != nil {
		p.Devices.BindingTimeout = args.BindingTimeout.Duration
	}
	if p.Devices.FilterTimeout < 0 || p.Devices.BindingTimeout < time.Second {
		return errors.New("filterTimeout must not be negative, and bindingTimeout must be at least 1s")
	}
	return nil
}

func (p *Profile) configureVolumes(decode func(any) error) error {
	var args configv1.VolumeBindingArgs
	if err := decode(&args); err != nil {
		return err
	}
	seconds := ptr.Deref(args.BindTimeoutSeconds, int64(p.Volumes.BindTimeout/time.Second))
	if seconds < 0 || seconds > maxSeconds {
		return fmt.Errorf("bindTimeoutSeconds %d must be from 0 to %d", seconds, maxSeconds)
	}
	p.Volumes.BindTimeout = time.Duration(seconds) * time.Second
	if len(args.Shape) > 0 {
		p.Volumes.Shape = args.Shape
	}
	return shape.Check(p.Volumes.Shape)
}

func (p *Preemption) configure(decode func(any) error) error {
	var args configv1.DefaultPreemptionArgs
	if err := decode(&args); err != nil {
		return err
	}
	p.CandidatePercentage = int(ptr.Deref(args.MinCandidateNodesPercentage, int32(p.CandidatePercentage)))
	p.Candidates = int(ptr.Deref(args.MinCandidateNodesAbsolute, int32(p.Candidates)))
	if p.CandidatePercentage < 0 || p.CandidatePercentage > 100 || p.Candidates < 0 || p.CandidatePercentage+p.Candidates == 0 {
		return errors.New("minCandidateNodesPercentage must be from 0 to 100, minCandidateNodesAbsolute at least 0, and one of them more than 0")
	}
	return nil
}
