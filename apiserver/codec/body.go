package codec

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	kjson "sigs.k8s.io/json"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/api/scheme"
	"github.com/xebec-io/xebec/apiserver/bounds"
	"github.com/xebec-io/xebec/apiserver/registry"
)

// Format is a serialization format.
type Format string

// The formats, named by their media types.
const (
	JSON     Format = "application/json"
	YAML     Format = "application/yaml"
	Protobuf Format = "application/vnd.kubernetes.protobuf"
)

// Formats lists all formats, in the order in which Kubernetes lists them.
var Formats = []Format{JSON, YAML, Protobuf}

// Body is a request body.
type Body struct {
	Format Format
	Data   []byte
	// Validation is the fieldValidation mode for unknown and duplicate fields: one of the
	// metav1.FieldValidation constants. Empty means Warn.
	Validation string
	// Unmarshal is the resource's own JSON decoder (registry.Resource.Unmarshal). If it is nil, the
	// object's Go type determines the decoding.
	Unmarshal func(data []byte, obj registry.Object) (strict []error, err error)
}

// Decode decodes the body, which must be of the kind want, into obj. The body may omit its kind.
// Warnings and errors have Kubernetes' wording and can be returned to the client as they are.
func (b Body) Decode(obj runtime.Object, want schema.GroupVersionKind) (warnings []string, err error) {
	if b.Format == Protobuf {
		return nil, b.decodeProtobuf(obj, want)
	}
	data := b.Data
	if b.Format == YAML {
		if data, err = bounds.YAML(data); err != nil {
			return nil, b.unrecognized(want, err)
		}
	}
	if err := bounds.JSON(data, obj); err != nil {
		return nil, err
	}
	var meta runtime.TypeMeta
	if err := json.Unmarshal(data, &meta); err != nil {
		return nil, b.unrecognized(want, fmt.Errorf("couldn't get version/kind; json parse error: %w", err))
	}
	got, err := completeKind(meta, want)
	if err != nil {
		return nil, b.unrecognized(want, err)
	}
	if err := sameKind(got, want); err != nil {
		return nil, err
	}
	if b.Validation == metav1.FieldValidationIgnore && b.Unmarshal == nil {
		if err := kjson.UnmarshalCaseSensitivePreserveInts(data, obj); err != nil {
			return nil, cannotHandle(got, want, err)
		}
		return nil, nil
	}
	var strict []error
	if b.Format == YAML {
		if _, err := yaml.YAMLToJSONStrict(b.Data); err != nil {
			strict = append(strict, err)
		}
	}
	more, err := Unmarshal(data, obj, b.Unmarshal)
	if err != nil {
		return nil, cannotHandle(got, want, err)
	}
	strict = append(strict, more...)
	switch {
	case len(strict) == 0 || b.Validation == metav1.FieldValidationIgnore:
		return nil, nil
	case b.Validation == metav1.FieldValidationStrict:
		return nil, cannotHandle(got, want, runtime.NewStrictDecodingError(strict))
	}
	return StrictWarnings(strict), nil
}

// Unmarshal decodes JSON into obj with the decoder own, or by the object's Go type if own is nil.
// strict lists the unknown and duplicate fields.
func Unmarshal(data []byte, obj runtime.Object, own func([]byte, registry.Object) ([]error, error)) (strict []error, err error) {
	if own != nil {
		return own(data, obj.(registry.Object))
	}
	return kjson.UnmarshalStrict(data, obj)
}

func (b Body) decodeProtobuf(obj runtime.Object, want schema.GroupVersionKind) error {
	m, ok := obj.(Message)
	if !ok {
		return apierrors.NewBadRequest(fmt.Sprintf("%s has no protobuf form", want.Kind))
	}
	meta, raw, err := Unwrap(b.Data)
	if err != nil {
		return b.unrecognized(want, err)
	}
	got, err := completeKind(meta, want)
	if err != nil {
		return b.unrecognized(want, err)
	}
	if err := sameKind(got, want); err != nil {
		return err
	}
	if err := bounds.Protobuf(raw, obj); err != nil {
		return err
	}
	if err := m.Unmarshal(raw); err != nil {
		return cannotHandle(got, want, err)
	}
	return nil
}

// completeKind returns the kind that a body declares, with omitted parts taken from want.
func completeKind(meta runtime.TypeMeta, want schema.GroupVersionKind) (schema.GroupVersionKind, error) {
	gv, err := schema.ParseGroupVersion(meta.APIVersion)
	if err != nil {
		return want, err
	}
	got := gv.WithKind(meta.Kind)
	if got.Kind == "" {
		got.Kind = want.Kind
	}
	if got.Version == "" {
		got.Group, got.Version = want.Group, want.Version
	}
	return got, nil
}

func sameKind(got, want schema.GroupVersionKind) error {
	builtIn := scheme.Scheme.Recognizes(want)
	switch {
	case got == want, want.Group == metav1.GroupName && got.Kind == want.Kind:
		// Options exist in every group.
		return nil
	case !scheme.Scheme.Recognizes(got) && builtIn:
		return cannotHandle(got, want, fmt.Errorf("no kind %q is registered for version %q", got.Kind, got.GroupVersion()))
	case got.Kind == want.Kind:
		return apierrors.NewBadRequest(fmt.Sprintf("the API version in the data (%s) does not match the expected API version (%s)", got.GroupVersion(), want.GroupVersion()))
	case !builtIn: // a custom resource has no Go type to name
		return apierrors.NewBadRequest(fmt.Sprintf("the kind in the data (%s) does not match the expected kind (%s)", got.Kind, want.Kind))
	}
	// Kubernetes' message names two Go types: the versioned one and its internal one.
	return cannotHandle(got, want, fmt.Errorf("converting (%s.%s) to (%s.%s): unknown conversion", got.Version, got.Kind, internalPackage(want.Group), want.Kind))
}

func internalPackage(group string) string {
	if group == "" {
		return "core"
	}
	name, _, _ := strings.Cut(group, ".")
	return name
}

func cannotHandle(got, want schema.GroupVersionKind, err error) error {
	return apierrors.NewBadRequest(fmt.Sprintf("%s in version %q cannot be handled as a %s: %v", got.Kind, got.Version, want.Kind, err))
}

func (b Body) unrecognized(want schema.GroupVersionKind, err error) error {
	const shown = 30
	begin, dots := b.Data, ""
	if len(begin) > shown {
		begin, dots = begin[:shown], " ..."
	}
	text := hex.EncodeToString(begin)
	switch {
	case len(begin) == 0:
		text = "<empty>"
	case begin[0] == '{':
		text = string(begin)
	}
	return apierrors.NewBadRequest(fmt.Sprintf("the object provided is unrecognized (must be of type %s): %v (%s%s)", want.Kind, err, text, dots))
}

// StrictWarnings converts strict decoding errors into Kubernetes' warnings about unknown and
// duplicate fields. One error of the YAML library may yield several warnings.
func StrictWarnings(strict []error) []string {
	var texts []string
	for _, err := range strict {
		text := strings.TrimPrefix(err.Error(), "error converting YAML to JSON: ")
		if list, ok := strings.CutPrefix(text, "yaml: unmarshal errors:\n"); ok {
			for line := range strings.Lines(list) {
				texts = append(texts, strings.TrimSpace(line))
			}
			continue
		}
		texts = append(texts, err.Error())
	}
	return texts
}

// Encode encodes an object of any kind. It sets the kind in the output and does not modify obj.
func Encode(obj runtime.Object, gvk schema.GroupVersionKind, f Format) ([]byte, error) {
	apiVersion, kind := gvk.ToAPIVersionAndKind()
	if f == Protobuf {
		m, ok := obj.(runtime.ProtobufReverseMarshaller)
		if !ok {
			return nil, fmt.Errorf("%s has no protobuf form", kind)
		}
		return Wrap(m, runtime.TypeMeta{APIVersion: apiVersion, Kind: kind})
	}
	b, err := json.Marshal(obj)
	if err != nil {
		return nil, fmt.Errorf("encode %s: %w", kind, err)
	}
	if obj.GetObjectKind().GroupVersionKind().Kind == "" {
		head := JSONHead(apiVersion, kind)
		if string(b) == "{}" { // options may be empty
			head = head[:len(head)-1]
		}
		b = append(head, b[1:]...)
	}
	if f == YAML {
		return ToYAML(b)
	}
	return append(b, '\n'), nil
}

// JSONHead returns the opening brace, kind and apiVersion of a JSON object. The caller appends the
// JSON of an object without a kind, minus its opening brace.
func JSONHead(apiVersion, kind string) []byte {
	return fmt.Appendf(nil, `{"kind":%q,"apiVersion":%q,`, kind, apiVersion)
}

// ToYAML turns JSON into YAML.
func ToYAML(b []byte) ([]byte, error) { return yaml.JSONToYAML(b) }
