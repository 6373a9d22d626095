package validation

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/api/operation"
	"k8s.io/apimachinery/pkg/api/validate"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metavalidation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
	apiservercel "k8s.io/apiserver/pkg/cel"
	celenvironment "k8s.io/apiserver/pkg/cel/environment"
	devicecel "k8s.io/dynamic-resource-allocation/cel"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/api/semantic"
)

// The types of resource.k8s.io have generated declarative validation for formats, enumerations and
// list sizes. This file implements the remaining rules.

// declaredRules is a generated declarative validation function.
type declaredRules[T any] func(context.Context, operation.Operation, *field.Path, *T, *T) field.ErrorList

// declared runs the declarative validation of a value. more is false if a list is too long, in
// which case its items are not worth validating.
func declared[T any](rules declaredRules[T], path *field.Path, value, old *T) (f errorList, more bool) {
	op := operation.Operation{Type: operation.Create, Options: map[string]bool{"DRAPartitionableDevicesType": false}}
	if old != nil {
		op.Type = operation.Update
	}
	ctx := context.Background()
	f.add(validate.FilterEnforcedDeclarativeErrors(ctx, rules(ctx, op, path, value, old), true)...)
	return f, !slices.ContainsFunc(f.errs, func(e *field.Error) bool { return e.Type == field.ErrorTypeTooMany })
}

// DeviceClass validates a DeviceClass. Unchanged selectors are not compiled again.
func DeviceClass(c, old *resourcev1.DeviceClass) field.ErrorList {
	path := field.NewPath("spec")
	var was *resourcev1.DeviceClassSpec
	if old != nil {
		was = &old.Spec
	}
	f, more := declared(resourcev1.Validate_DeviceClassSpec, path, &c.Spec, was)
	if !more {
		return f.errs
	}
	if was == nil || !semantic.Equal(c.Spec.Selectors, was.Selectors) {
		f.deviceSelectors(path, c.Spec.Selectors)
	}
	for at, config := range each(path.Child("config"), c.Spec.Config) {
		f.driverParameters(at, config.Opaque)
	}
	return f.errs
}

// ResourceClaim validates a ResourceClaim. Its spec is immutable.
func ResourceClaim(c, old *resourcev1.ResourceClaim) field.ErrorList {
	if old != nil {
		return immutableDeclared(field.NewPath("spec"), c.Spec, old.Spec)
	}
	return deviceClaim(field.NewPath("spec"), &c.Spec)
}

// ResourceClaimTemplate validates a ResourceClaimTemplate. Its spec is immutable.
func ResourceClaimTemplate(t, old *resourcev1.ResourceClaimTemplate) field.ErrorList {
	path := field.NewPath("spec")
	errs := append(templateMeta(path.Child("metadata"), &t.Spec.ObjectMeta), deviceClaim(path.Child("spec"), &t.Spec.Spec)...)
	if old != nil {
		errs = append(errs, immutable(path, t.Spec, old.Spec)...)
	}
	return errs
}

// templateMeta validates the metadata in a claim template, which may have only labels and
// annotations.
func templateMeta(path *field.Path, meta *metav1.ObjectMeta) field.ErrorList {
	f := errorList{metavalidation.ValidateLabels(meta.Labels, path.Child("labels"))}
	f.add(apivalidation.ValidateAnnotations(meta.Annotations, path.Child("annotations"))...)
	f.add(onlyLabelsAndAnnotations(path, meta)...)
	return f.errs
}

func deviceClaim(path *field.Path, spec *resourcev1.ResourceClaimSpec) field.ErrorList {
	f, more := declared(resourcev1.Validate_ResourceClaimSpec, path, spec, nil)
	if !more {
		return f.errs
	}
	path, claim := path.Child("devices"), &spec.Devices
	for at, request := range each(path.Child("requests"), claim.Requests) {
		f.deviceRequest(at, request)
	}
	for at, c := range each(path.Child("constraints"), claim.Constraints) {
		f.requestNames(at, c.Requests, claim)
		f.requiredIf(c.MatchAttribute == nil && c.DistinctAttribute == nil, at,
			`exactly one of "matchAttribute" or "distinctAttribute" is required, but multiple fields are set`)
	}
	for at, c := range each(path.Child("config"), claim.Config) {
		f.requestNames(at, c.Requests, claim)
		f.driverParameters(at, c.Opaque)
	}
	return f.errs
}

func (f *errorList) deviceRequest(path *field.Path, r *resourcev1.DeviceRequest) {
	const oneForm = "exactly one of `exactly` or `firstAvailable` is required"
	f.add(dnsLabel(path.Child("name"), r.Name)...)
	if f.requiredIf(r.Exactly == nil && len(r.FirstAvailable) == 0, path, oneForm) ||
		f.invalidIf(r.Exactly != nil && len(r.FirstAvailable) > 0, path, nil, oneForm+", but multiple fields are set") {
		return
	}
	for at, choice := range each(path.Child("firstAvailable"), r.FirstAvailable) {
		f.add(dnsLabel(at.Child("name"), choice.Name)...)
		f.deviceSelectors(at, choice.Selectors)
		f.deviceCount(at.Child("count"), choice.AllocationMode, choice.Count)
		f.deviceTolerations(at, choice.Tolerations)
	}
	if at, exact := path.Child("exactly"), r.Exactly; exact != nil {
		if class := at.Child("deviceClassName"); !f.requiredIf(exact.DeviceClassName == "", class, "") {
			f.add(dnsSubdomain(class, exact.DeviceClassName)...)
		}
		f.deviceSelectors(at, exact.Selectors)
		f.deviceCount(at.Child("count"), exact.AllocationMode, exact.Count)
		f.deviceTolerations(at, exact.Tolerations)
	}
}

func (f *errorList) deviceCount(path *field.Path, mode resourcev1.DeviceAllocationMode, n int64) {
	f.invalidIf(mode == resourcev1.DeviceAllocationModeAll && n != 0, path, n, "must not be specified when allocationMode is 'All'")
	f.invalidIf(mode == resourcev1.DeviceAllocationModeExactCount && n <= 0, path, n, "must be greater than zero")
}

func (f *errorList) deviceTolerations(parent *field.Path, list []resourcev1.DeviceToleration) {
	for at, t := range each(parent.Child("tolerations"), list) {
		switch at = at.Child("value"); t.Operator {
		case resourcev1.DeviceTolerationOpEqual:
			f.add(invalid(at, t.Value, validation.IsValidLabelValue(t.Value))...)
		case resourcev1.DeviceTolerationOpExists:
			f.invalidIf(t.Value != "", at, t.Value, "must be empty for operator `Exists`")
		}
	}
}

// deviceSelectors compiles CEL selectors with the library that the scheduler evaluates them with.
func (f *errorList) deviceSelectors(parent *field.Path, list []resourcev1.DeviceSelector) {
	for at, s := range each(parent.Child("selectors"), list) {
		if f.requiredIf(s.CEL == nil, at.Child("cel"), "") {
			continue
		}
		at, text := at.Child("cel", "expression"), s.CEL.Expression
		if f.tooLong(at, len(text), resourcev1.CELSelectorExpressionMaxLength) {
			continue
		}
		compiler := devicecel.GetCompiler(devicecel.Features{EnableConsumableCapacity: true})
		switch c := compiler.CompileCELExpression(text, devicecel.Options{EnvType: new(celenvironment.NewExpressions)}); {
		case c.Error == nil:
			f.forbiddenIf(c.MaxCost > resourcev1.CELSelectorExpressionMaxCost, at, "too complex, exceeds cost limit")
		case c.Error.Type == apiservercel.ErrorTypeInternal:
			f.add(field.InternalError(at, c.Error))
		default:
			f.add(field.Invalid(at, text, c.Error.Detail))
		}
	}
}

func (f *errorList) requestNames(parent *field.Path, names []string, claim *resourcev1.DeviceClaim) {
	for at, name := range each(parent.Child("requests"), names) {
		f.requestName(at, *name, claim)
	}
}

// requestName validates a reference to a request of the claim ("gpu") or to a subrequest
// ("gpu/large").
func (f *errorList) requestName(path *field.Path, name string, claim *resourcev1.DeviceClaim) {
	if strings.Count(name, "/") < 2 {
		for part := range strings.SplitSeq(name, "/") {
			f.add(dnsLabel(path, part)...)
		}
	}
	known := slices.ContainsFunc(claim.Requests, func(r resourcev1.DeviceRequest) bool {
		named := func(choice resourcev1.DeviceSubRequest) bool { return r.Name+"/"+choice.Name == name }
		return r.Name == name || slices.ContainsFunc(r.FirstAvailable, named)
	})
	f.invalidIf(!known, path, name, "must be the name of a request in the claim or the name of a request and a subrequest separated by '/'")
}

func (f *errorList) driverParameters(parent *field.Path, c *resourcev1.OpaqueDeviceConfiguration) {
	if at := parent.Child("opaque"); !f.requiredIf(c == nil, at, "") {
		f.jsonObject(at.Child("parameters"), c.Parameters.Raw, resourcev1.OpaqueParametersMaxLength)
	}
}

func (f *errorList) jsonObject(path *field.Path, raw []byte, limit int) {
	if f.requiredIf(len(raw) == 0, path, "") || f.tooLong(path, len(raw), limit) {
		return
	}
	var value any
	err := json.Unmarshal(raw, &value)
	switch value.(type) {
	case map[string]any:
	case nil:
		f.invalidIf(err != nil, path, omitted, "error parsing data as JSON: %v", err)
		f.requiredIf(err == nil, path, "")
	default:
		f.add(field.Invalid(path, omitted, "must be a valid JSON object"))
	}
}

// ResourceClaimStatus validates a claim's allocation, its consumers and the device statuses from
// drivers.
func ResourceClaimStatus(c, old *resourcev1.ResourceClaim) field.ErrorList {
	path, s := field.NewPath("status"), &c.Status
	// There is at most one entry per allocated device. Check that first, because declarative
	// validation compares every pair of entries.
	if n := len(s.Devices); n > resourcev1.AllocationResultsMaxSize {
		return field.ErrorList{field.TooMany(path.Child("devices"), n, resourcev1.AllocationResultsMaxSize)}
	}
	var f errorList
	for at, d := range each(path.Child("devices"), s.Devices) {
		if f.tooMany(at.Child("conditions"), len(d.Conditions), resourcev1.AllocatedDeviceStatusMaxConditions) {
			return f.errs
		}
	}
	f, more := declared(resourcev1.Validate_ResourceClaimStatus, path, s, &old.Status)
	if !more {
		return f.errs
	}
	users, joined := path.Child("reservedFor"), false
	for at, user := range each(users, s.ReservedFor) {
		f.add(required(at.Child("resource"), user.Resource)...)
		f.add(required(at.Child("name"), user.Name)...)
		f.add(required(at.Child("uid"), string(user.UID))...)
		joined = joined || !slices.Contains(old.Status.ReservedFor, *user)
	}
	if !f.forbiddenIf(len(s.ReservedFor) > 0 && s.Allocation == nil, users, "may not be specified when `allocated` is not set") {
		f.forbiddenIf(joined && c.DeletionTimestamp != nil, users,
			"new entries may not be added while `deallocationRequested` or `deletionTimestamp` are set")
	}
	for at, d := range each(path.Child("devices"), s.Devices) {
		f.deviceStatus(at, d, s.Allocation)
	}
	if s.Allocation != nil && old.Status.Allocation == nil {
		f.allocation(path.Child("allocation"), s.Allocation, &c.Spec.Devices)
	}
	return f.errs
}

// Allocated reports whether the device of a device status is part of an allocation, which may be
// nil.
func Allocated(d *resourcev1.AllocatedDeviceStatus, a *resourcev1.AllocationResult) bool {
	return a != nil && slices.ContainsFunc(a.Devices.Results, func(r resourcev1.DeviceRequestAllocationResult) bool {
		return r.Driver == d.Driver && r.Pool == d.Pool && r.Device == d.Device && ptr.Equal((*string)(r.ShareID), d.ShareID)
	})
}

func (f *errorList) deviceStatus(path *field.Path, d *resourcev1.AllocatedDeviceStatus, a *resourcev1.AllocationResult) {
	f.deviceAddress(path, &resourcev1.DeviceTaintSelector{Driver: &d.Driver, Pool: &d.Pool, Device: &d.Device})
	shown := map[string]string{"driver": d.Driver, "pool": d.Pool, "device": d.Device}
	f.invalidIf(!Allocated(d, a), path, shown, "must be an allocated device in the claim")
	f.add(metavalidation.ValidateConditions(d.Conditions, path.Child("conditions"))...)
	if d.Data != nil && len(d.Data.Raw) > 0 {
		f.jsonObject(path.Child("data"), d.Data.Raw, resourcev1.AllocatedDeviceStatusDataMaxLength)
	}
	if d.NetworkData != nil {
		for at, address := range each(path.Child("networkData", "ips"), d.NetworkData.IPs) {
			f.add(validation.IsValidInterfaceAddress(at, *address)...)
		}
	}
}

func (f *errorList) allocation(path *field.Path, a *resourcev1.AllocationResult, claim *resourcev1.DeviceClaim) {
	for at, r := range each(path.Child("devices", "results"), a.Devices.Results) {
		f.requestName(at.Child("request"), r.Request, claim)
		f.add(dnsLabel(at.Child("device"), r.Device)...)
		f.bindingConditions(at, r.BindingConditions, r.BindingFailureConditions)
		f.deviceTolerations(at, r.Tolerations)
	}
	for at, c := range each(path.Child("devices", "config"), a.Devices.Config) {
		f.requestNames(at, c.Requests, claim)
		f.driverParameters(at, c.Opaque)
	}
	f.add(nodeSelector(path.Child("nodeSelector"), a.NodeSelector)...)
}
