package validation

import (
	"maps"
	"math"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/api/validate/content"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	metavalidation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/apimachinery/pkg/util/version"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/api/semantic"
)

// ResourceSlice validates the devices that a driver publishes. The driver, pool name and node name
// are immutable.
func ResourceSlice(s, old *resourcev1.ResourceSlice) field.ErrorList {
	path, spec := field.NewPath("spec"), &s.Spec
	limit := resourcev1.ResourceSliceMaxDevices
	if slices.ContainsFunc(spec.Devices, func(d resourcev1.Device) bool { return len(d.Taints)+len(d.ConsumesCounters) > 0 }) {
		limit = resourcev1.ResourceSliceMaxDevicesWithAdvancedFeatures
	}
	if len(spec.Devices) > limit {
		return field.ErrorList{field.TooMany(path.Child("devices"), len(spec.Devices), limit)}
	}
	f, more := declared(resourcev1.Validate_ResourceSliceSpec, path, spec, nil)
	if !more {
		return f.errs
	}
	pool, count, generation := path.Child("pool"), spec.Pool.ResourceSliceCount, spec.Pool.Generation
	f.add(csiDriver(path.Child("driver"), spec.Driver)...)
	f.poolName(pool.Child("name"), spec.Pool.Name)
	f.invalidIf(count <= 0, pool.Child("resourceSliceCount"), count, "must be greater than zero")
	f.invalidIf(generation < 0, pool.Child("generation"), generation, "must be greater than or equal to zero")
	f.sliceNodeSelection(path, spec)
	f.invalidIf(spec.SharedCounters != nil && spec.Devices != nil, path, "", "only one of `sharedCounters` or `devices` is allowed")
	for at, set := range each(path.Child("sharedCounters"), spec.SharedCounters) {
		f.tooMany(at.Child("counters"), len(set.Counters), resourcev1.ResourceSliceMaxCountersPerCounterSet)
	}
	var before []resourcev1.Device
	if old != nil {
		before = old.Spec.Devices
		f.add(immutable(pool.Child("name"), spec.Pool.Name, old.Spec.Pool.Name)...)
		f.add(immutable(path.Child("driver"), spec.Driver, old.Spec.Driver)...)
		f.add(immutable(path.Child("nodeName"), spec.NodeName, old.Spec.NodeName)...)
	}
	f.add(duplicates(path.Child("devices"), spec.Devices, func(d resourcev1.Device) string { return d.Name })...)
	for at, d := range each(path.Child("devices"), spec.Devices) {
		f.device(at, d)
		f.deviceNodeSelection(at, d, ptr.Deref(spec.PerDeviceNodeSelection, false))
		had := func(o resourcev1.Device) bool {
			return o.Name == d.Name && semantic.Equal(o.Capacity, d.Capacity)
		}
		if !slices.ContainsFunc(before, had) {
			f.capacities(at.Child("capacity"), d)
		}
	}
	return f.errs
}

// nodeSelection holds the fields by which a slice or a device selects the nodes that can use it.
type nodeSelection struct {
	node           *string
	selector       *corev1.NodeSelector
	all, perDevice *bool
}

// nodeSelection validates each field that is set, and returns their names. noName is the message
// for an empty node name.
func (f *errorList) nodeSelection(path *field.Path, r nodeSelection, noName string) (taken []string) {
	if at := path.Child("nodeName"); r.node != nil && !f.invalidIf(*r.node == "", at, "", "%s", noName) {
		f.add(nodeName(at, *r.node)...)
		taken = append(taken, "`nodeName`")
	}
	if r.selector != nil {
		f.add(nodeSelector(path.Child("nodeSelector"), r.selector)...)
		taken = append(taken, "`nodeSelector`")
	}
	flag := func(name string, is *bool) {
		if is != nil && !f.invalidIf(!*is, path.Child(name), false, "must be either unset or set to true") {
			taken = append(taken, "`"+name+"`")
		}
	}
	flag("allNodes", r.all)
	flag("perDeviceNodeSelection", r.perDevice)
	return taken
}

func (f *errorList) sliceNodeSelection(path *field.Path, s *resourcev1.ResourceSliceSpec) {
	const oneWay = "exactly one of `nodeName`, `nodeSelector`, `allNodes`, `perDeviceNodeSelection` is required"
	r := nodeSelection{s.NodeName, s.NodeSelector, s.AllNodes, s.PerDeviceNodeSelection}
	taken := f.nodeSelection(path, r, "must be either unset or set to a non-empty string")
	f.requiredIf(len(taken) == 0, path, oneWay)
	f.invalidIf(len(taken) > 1, path, "{"+strings.Join(taken, ", ")+"}", oneWay+", but multiple fields are set")
	if s.NodeSelector != nil {
		terms := s.NodeSelector.NodeSelectorTerms
		f.invalidIf(len(terms) != 1, path.Child("nodeSelector", "nodeSelectorTerms"), terms, "must have exactly one node selector term")
	}
}

func (f *errorList) deviceNodeSelection(path *field.Path, d *resourcev1.Device, own bool) {
	const (
		perDevice = "`perDeviceNodeSelection` is set to true in the ResourceSlice spec"
		oneWay    = "exactly one of `nodeName`, `nodeSelector`, or `allNodes` is required when " + perDevice
	)
	r := nodeSelection{node: d.NodeName, selector: d.NodeSelector, all: d.AllNodes}
	if !own {
		f.invalidIf(r != nodeSelection{}, path, nil, "`nodeName`, `nodeSelector` and `allNodes` can only be set if "+perDevice)
		return
	}
	taken := f.nodeSelection(path, r, "must not be empty")
	f.requiredIf(len(taken) == 0, path, oneWay)
	f.invalidIf(len(taken) > 1, path, "{"+strings.Join(taken, ", ")+"}", oneWay)
}

func (f *errorList) device(path *field.Path, d *resourcev1.Device) {
	f.add(dnsLabel(path.Child("name"), d.Name)...)
	n, limit := len(d.Attributes)+len(d.Capacity), resourcev1.ResourceSliceMaxAttributesAndCapacitiesPerDevice
	f.invalidIf(n > limit, path, n, "the total number of attributes and capacities must not exceed %d", limit)
	for name, a := range d.Attributes {
		f.attributeName(path.Child("attributes"), name)
		at := path.Child("attributes").Key(string(name))
		f.tooLong(at.Child("string"), len(ptr.Deref(a.StringValue, "")), resourcev1.DeviceAttributeMaxValueLength)
		if text := a.VersionValue; text != nil {
			v, err := version.ParseSemantic(*text) // it tolerates a leading "v" and spaces
			f.invalidIf(err != nil || v.String() != *text, at.Child("version"), *text, "must be a string compatible with semver.org spec 2.0.0")
			f.tooLong(at.Child("version"), len(*text), resourcev1.DeviceAttributeMaxValueLength)
		}
	}
	if !f.tooMany(path.Child("taints"), len(d.Taints), resourcev1.DeviceTaintsMaxLength) {
		for at, taint := range each(path.Child("taints"), d.Taints) {
			f.deviceTaint(at, taint)
		}
	}
	for at, use := range each(path.Child("consumesCounters"), d.ConsumesCounters) {
		f.tooMany(at.Child("counters"), len(use.Counters), resourcev1.ResourceSliceMaxCountersPerDeviceCounterConsumption)
	}
	f.bindingConditions(path, d.BindingConditions, d.BindingFailureConditions)
}

// attributeName checks "model" or "example.com/model".
func (f *errorList) attributeName(path *field.Path, name resourcev1.QualifiedName) {
	id := string(name)
	if domain, rest, qualified := strings.Cut(id, "/"); qualified {
		if !f.invalidIf(domain == "", path, "", "the domain must not be empty") {
			f.add(csiDriver(path, domain)...)
		}
		if id = rest; f.invalidIf(id == "", path, "", "the name must not be empty") {
			return
		}
	}
	f.tooLong(path, len(id), resourcev1.DeviceMaxIDLength)
	f.add(invalid(path, id, content.IsCIdentifier(id))...)
}

// bindingConditions validates the conditions that signal a device's successful or failed binding.
func (f *errorList) bindingConditions(parent *field.Path, good, bad []string) {
	list := func(name string, own []string, otherName string, other []string) {
		path := parent.Child(name)
		f.invalidIf(len(own) == 0 && len(other) > 0, path, own, "%s are required to use %s", name, otherName)
		f.add(duplicates(path, own, itself)...)
		for at, condition := range each(path, own) {
			f.add(qualifiedName(at, *condition)...)
		}
	}
	list("bindingConditions", good, "bindingFailureConditions", bad)
	list("bindingFailureConditions", bad, "bindingConditions", good)
	for at, c := range each(parent.Child("bindingFailureConditions"), bad) {
		f.invalidIf(slices.Contains(good, *c), at, *c, "bindingFailureConditions must not overlap with bindingConditions")
	}
}

// capacities validates the request policies for the capacities of a shared device.
func (f *errorList) capacities(path *field.Path, d *resourcev1.Device) {
	for name, c := range d.Capacity {
		f.attributeName(path, name)
		switch at, p := path.Key(string(name)).Child("requestPolicy"), c.RequestPolicy; {
		case p == nil:
		case !ptr.Deref(d.AllowMultipleAllocations, false):
			f.add(field.Forbidden(at, "allowMultipleAllocations must be true"))
		case len(p.ValidValues) > 0 && p.ValidRange != nil:
			f.add(field.Forbidden(at, `exactly one policy can be specified, cannot specify "validValues" and "validRange" at the same time`))
		case len(p.ValidValues) > 0:
			if !f.requiredIf(p.Default == nil, at.Child("default"), "required when validValues is defined") {
				f.requestValues(at.Child("validValues"), p, &c.Value)
			}
		case p.ValidRange != nil:
			const needed = "required when validRange is defined"
			if !f.requiredIf(p.Default == nil, at.Child("default"), needed) &&
				!f.requiredIf(p.ValidRange.Min == nil, at.Child("validRange", "min"), needed) {
				f.requestRange(at.Child("validRange"), p.DeepCopy(), &c.Value)
			}
		}
	}
}

func (f *errorList) requestValues(path *field.Path, p *resourcev1.CapacityRequestPolicy, whole *resource.Quantity) {
	const mostPortions = 10
	if f.tooMany(path, len(p.ValidValues), mostPortions) {
		return
	}
	for i, v := range p.ValidValues {
		f.invalidIf(i > 0 && v.Cmp(p.ValidValues[i-1]) < 0, path.Index(i), v.String(), "values must be sorted in ascending order")
		f.invalidIf(v.Cmp(*whole) > 0, path.Index(i), v.String(), "option is larger than capacity value: %s", whole)
	}
	f.add(duplicates(path, p.ValidValues, func(q resource.Quantity) string { return q.AsDec().String() })...)
	listed := slices.ContainsFunc(p.ValidValues, p.Default.Equal)
	f.invalidIf(!listed, path, p.Default.String(), "default value is not valid according to the requestPolicy")
}

func (f *errorList) requestRange(path *field.Path, p *resourcev1.CapacityRequestPolicy, whole *resource.Quantity) {
	r := p.ValidRange
	notAbove := func(name string, q, bound *resource.Quantity, refusal string) {
		if q != nil && bound != nil {
			f.invalidIf(q.Cmp(*bound) > 0, path.Child(name), q.String(), "%s: %s", refusal, bound)
		}
	}
	notAbove("min", r.Min, whole, "min is larger than capacity value")
	notAbove("max", r.Min, r.Max, "min is larger than max")
	notAbove("max", r.Max, whole, "max is larger than capacity value")
	notAbove("default", p.Default, r.Max, "default is more than max")
	f.invalidIf(p.Default.Cmp(*r.Min) < 0, path.Child("default"), p.Default.String(), "default is less than min: %s", r.Min)
	step := path.Child("step")
	if r.Step != nil && f.invalidIf(r.Step.Sign() <= 0, step, r.Step.String(), "must be greater than zero") {
		return
	}
	scale, ok := f.requestScale(path, p)
	if !ok || r.Step == nil {
		return
	}
	second := r.Min.DeepCopy()
	second.Add(*r.Step)
	f.invalidIf(second.Cmp(*whole) > 0, step, r.Step.String(), "one step %s is larger than capacity value: %s", &second, whole)
	for _, q := range []*resource.Quantity{p.Default, r.Max} {
		between := q != nil && (q.ScaledValue(scale)-r.Min.ScaledValue(scale))%r.Step.ScaledValue(scale) != 0
		f.invalidIf(between, step, q.String(), "value is not a multiple of a given step (%s) from (%s)", r.Step, r.Min)
	}
}

// requestScale returns the scale in which a range's quantities are compared, units or milli-units,
// and whether all of them fit an int64 at that scale.
func (f *errorList) requestScale(path *field.Path, p *resourcev1.CapacityRequestPolicy) (scale resource.Scale, ok bool) {
	r, found := p.ValidRange, len(f.errs)
	given := map[string]*resource.Quantity{"default": p.Default, "min": r.Min, "max": r.Max, "step": r.Step}
	maps.DeleteFunc(given, func(_ string, q *resource.Quantity) bool { return q == nil })
	for _, q := range given {
		if _, whole := q.AsScale(0); !whole {
			scale = resource.Milli
		}
	}
	for name, q := range given {
		if at := path.Child(name); scale == resource.Milli {
			f.invalidIf(!q.Equal(*resource.NewScaledQuantity(q.MilliValue(), scale)), at, q.String(), "value cannot be represented as a milli value")
		} else if r.Step != nil {
			f.invalidIf(q.Sign() < 0, at, q.String(), apivalidation.IsNegativeErrorMsg)
			f.invalidIf(q.CmpInt64(math.MaxInt64) > 0, at, q.String(), "must not be larger than %d", int64(math.MaxInt64))
		}
	}
	return scale, len(f.errs) == found
}

// DeviceTaintRule validates a rule with which an administrator taints devices.
func DeviceTaintRule(r, _ *resourcev1.DeviceTaintRule) field.ErrorList {
	path := field.NewPath("spec")
	f, _ := declared(resourcev1.Validate_DeviceTaintRuleSpec, path, &r.Spec, nil)
	f.deviceTaint(path.Child("taint"), &r.Spec.Taint)
	if r.Spec.DeviceSelector != nil {
		f.deviceAddress(path.Child("deviceSelector"), r.Spec.DeviceSelector)
	}
	return f.errs
}

// DeviceTaintRuleStatus validates the conditions of a DeviceTaintRule.
func DeviceTaintRuleStatus(r, _ *resourcev1.DeviceTaintRule) field.ErrorList {
	path := field.NewPath("status", "conditions")
	f := errorList{metavalidation.ValidateConditions(r.Status.Conditions, path)}
	f.tooMany(path, len(r.Status.Conditions), resourcev1.DeviceTaintRuleStatusMaxConditions)
	return f.errs
}

func (f *errorList) deviceTaint(path *field.Path, t *resourcev1.DeviceTaint) {
	f.add(qualifiedName(path.Child("key"), t.Key)...)
	f.add(invalid(path.Child("value"), t.Value, validation.IsValidLabelValue(t.Value))...)
}

// deviceAddress validates the driver, pool and device names that are set.
func (f *errorList) deviceAddress(path *field.Path, a *resourcev1.DeviceTaintSelector) {
	if a.Driver != nil {
		f.add(csiDriver(path.Child("driver"), *a.Driver)...)
	}
	if a.Pool != nil {
		f.poolName(path.Child("pool"), *a.Pool)
	}
	if a.Device != nil {
		f.add(dnsLabel(path.Child("device"), *a.Device)...)
	}
}

func (f *errorList) poolName(path *field.Path, name string) {
	if f.requiredIf(name == "", path, "") || f.tooLong(path, len(name), resourcev1.PoolNameMaxLength) {
		return
	}
	for part := range strings.SplitSeq(name, "/") {
		f.add(dnsSubdomain(path, part)...)
	}
}
