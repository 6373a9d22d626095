package rest

import (
	"encoding/json"
	"errors"
	"fmt"
	"mime"
	"net/http"
	"sync"

	jsonpatch "gopkg.in/evanphx/json-patch.v4"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metav1validation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/mergepatch"
	"k8s.io/apimachinery/pkg/util/strategicpatch"
	"k8s.io/apimachinery/pkg/util/validation/field"
	kjson "sigs.k8s.io/json"

	"github.com/xebec-io/xebec/apiserver/audit"
	"github.com/xebec-io/xebec/apiserver/bounds"
	"github.com/xebec-io/xebec/apiserver/codec"
	"github.com/xebec-io/xebec/apiserver/registry"
)

// patch is a patch request.
type patch struct {
	kind       types.PatchType
	data       []byte
	validation string
	manager    string // the field manager
	force      bool   // server-side apply takes over conflicting fields
	warn       func(string)
	unmarshal  func([]byte, registry.Object) ([]error, error) // registry.Resource.Unmarshal
}

// maxOperations limits the operations in a JSON patch.
const maxOperations = 10000

// limitCopies limits the bytes that a JSON patch may copy; forty operations could otherwise double
// an object forty times. The library's setting is process-wide.
var limitCopies = sync.OnceFunc(func() { jsonpatch.AccumulatedCopySizeLimit = maxBody })

func (c *call) patch() error {
	p, o, err := c.readPatch()
	if err != nil {
		return err
	}
	if p.kind == types.ApplyYAMLPatchType {
		return c.apply(p, o.DryRun)
	}
	p.unmarshal = c.resource.Unmarshal
	return c.change(c.target(o.DryRun, p.manager), func(old registry.Object) (registry.Object, error) {
		if old == nil {
			return nil, apierrors.NewNotFound(c.groupResource(), c.Name)
		}
		obj, err := p.patched(old, c.resource.New, c.kind())
		if err != nil {
			return nil, err
		}
		if c.resource.Default != nil {
			c.resource.Default(obj)
		}
		return obj, nil
	})
}

func (c *call) readPatch() (*patch, *metav1.PatchOptions, error) {
	name, _, _ := mime.ParseMediaType(c.r.Header.Get("Content-Type"))
	p := &patch{kind: types.PatchType(name), warn: c.warn}
	switch p.kind {
	case types.JSONPatchType, types.MergePatchType, types.StrategicMergePatchType, types.ApplyYAMLPatchType:
	default:
		p.kind = ""
	}
	switch custom := c.resource.Unmarshal != nil; {
	case !custom && p.kind == "":
		return nil, nil, apierrors.NewGenericServerResponse(http.StatusUnsupportedMediaType, "", schema.GroupResource{}, "", "415: Unsupported Media Type", 0, false)
	case custom && (p.kind == "" || p.kind == types.StrategicMergePatchType):
		// Strategic merge needs a Go type.
		return nil, nil, unsupportedMedia([]string{string(types.JSONPatchType), string(types.MergePatchType), string(types.ApplyYAMLPatchType)})
	}
	o := &metav1.PatchOptions{}
	err := decodeOptions(c.query, o, func(o *metav1.PatchOptions) field.ErrorList {
		return metav1validation.ValidatePatchOptions(o, p.kind)
	})
	if err != nil {
		return nil, nil, err
	}
	p.validation, p.manager, p.force = o.FieldValidation, c.manager(o.FieldManager), o.Force != nil && *o.Force
	if p.data, err = c.body(); err != nil {
		return nil, nil, err
	}
	audit.From(c.context()).SentPatch(p.data)
	if p.kind == types.ApplyYAMLPatchType {
		return p, o, nil
	}
	if err := bounds.JSON(p.data, c.resource.New()); err != nil {
		return nil, nil, err
	}
	if !json.Valid(p.data) {
		return nil, nil, apierrors.NewBadRequest("invalid JSON patch")
	}
	return p, o, nil
}

// apply writes the patched form of old into obj, an empty object of the same type.
func (p *patch) apply(old, obj runtime.Object, kind schema.GroupVersionKind) (err error) {
	// The libraries panic on some malformed patches, such as an object as a merge key.
	defer func() {
		if fault := recover(); fault != nil {
			err = apierrors.NewBadRequest(fmt.Sprint("the patch cannot be applied: ", fault))
		}
	}()
	if p.kind == types.StrategicMergePatchType {
		return p.applyStrategic(old, obj)
	}
	before, err := codec.Encode(old, kind, codec.JSON)
	if err != nil {
		return err
	}
	after, strict, err := p.applyJSON(before)
	if err != nil {
		return err
	}
	if err := bounds.JSON(after, obj); err != nil {
		return err
	}
	more, err := codec.Unmarshal(after, obj, p.unmarshal)
	if err != nil {
		return invalidPatch(string(after), err)
	}
	return p.handleStrictErrors(append(strict, more...), string(after))
}

func (p *patch) applyJSON(before []byte) (after []byte, strict []error, err error) {
	if p.kind == types.MergePatchType {
		if strict, err = kjson.UnmarshalStrict(p.data, &map[string]any{}); err != nil {
			return nil, nil, apierrors.NewBadRequest("error decoding patch: " + err.Error())
		}
		after, err = jsonpatch.MergePatch(before, p.data)
		if errors.Is(err, jsonpatch.ErrBadJSONPatch) {
			err = apierrors.NewBadRequest(err.Error())
		}
		return after, strict, err
	}
	var known []struct {
		Op    string `json:"op"`
		Path  string `json:"path"`
		From  string `json:"from"`
		Value any    `json:"value"`
	}
	if strict, err = kjson.UnmarshalStrict(p.data, &known); err != nil {
		return nil, nil, apierrors.NewBadRequest("error decoding patch: " + err.Error())
	}
	for i, e := range strict {
		strict[i] = fmt.Errorf("json patch %w", e)
	}
	operations, err := jsonpatch.DecodePatch(p.data)
	if err != nil {
		return nil, nil, apierrors.NewBadRequest(err.Error())
	}
	if len(operations) > maxOperations {
		return nil, nil, apierrors.NewRequestEntityTooLargeError(
			fmt.Sprintf("The allowed maximum operations in a JSON patch is %d, got %d", maxOperations, len(operations)))
	}
	if after, err = operations.Apply(before); err != nil {
		return nil, nil, unprocessable(err)
	}
	return after, strict, nil
}

func (p *patch) applyStrategic(old, obj runtime.Object) error {
	before, err := runtime.DefaultUnstructuredConverter.ToUnstructured(old)
	if err != nil {
		return err
	}
	changes := map[string]any{}
	strict, err := kjson.UnmarshalStrict(p.data, &changes)
	if err != nil {
		return apierrors.NewBadRequest(err.Error())
	}
	if err := bounds.Merge(before, changes); err != nil {
		return err
	}
	after, err := strategicpatch.StrategicMergeMapPatch(before, changes, obj)
	switch {
	case err == nil:
	case errors.Is(err, mergepatch.ErrNoListOfLists), errors.Is(err, mergepatch.ErrPatchContentNotMatchRetainKeys):
		return unprocessable(err)
	case errors.Is(err, mergepatch.ErrBadJSONDoc), errors.Is(err, mergepatch.ErrBadPatchFormatForPrimitiveList), errors.Is(err, mergepatch.ErrBadPatchFormatForRetainKeys),
		errors.Is(err, mergepatch.ErrBadPatchFormatForSetElementOrderList), errors.Is(err, mergepatch.ErrUnsupportedStrategicMergePatchFormat):
		return apierrors.NewBadRequest(err.Error())
	default:
		return err
	}
	if err = runtime.DefaultUnstructuredConverter.FromUnstructuredWithValidation(after, obj, true); err == nil && len(strict) == 0 {
		return nil
	}
	shown := fmt.Sprintf("%+v", changes)
	if err != nil {
		unknown, ok := runtime.AsStrictDecodingError(err)
		if !ok {
			return invalidPatch(shown, err)
		}
		strict = append(strict, unknown.Errors()...)
	}
	return p.handleStrictErrors(strict, shown)
}

// handleStrictErrors handles unknown and duplicate fields according to fieldValidation.
func (p *patch) handleStrictErrors(strict []error, shown string) error {
	if len(strict) == 0 || p.validation == metav1.FieldValidationIgnore {
		return nil
	}
	if p.validation == metav1.FieldValidationStrict {
		return invalidPatch(shown, runtime.NewStrictDecodingError(strict))
	}
	for _, text := range codec.StrictWarnings(strict) {
		p.warn(text)
	}
	return nil
}

func invalidPatch(shown string, err error) error {
	return apierrors.NewInvalid(schema.GroupKind{}, "", field.ErrorList{field.Invalid(field.NewPath("patch"), shown, err.Error())})
}

func unprocessable(err error) error {
	return apierrors.NewGenericServerResponse(http.StatusUnprocessableEntity, "", schema.GroupResource{}, "", err.Error(), 0, false)
}
