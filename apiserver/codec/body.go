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

// Format is a way to write an object.
type Format string

// The formats, by the names that HTTP gives them.
const (
	JSON     Format = "application/json"
	YAML     Format = "application/yaml"
	Protobuf Format = "application/vnd.kubernetes.protobuf"
)

// Formats are all of them, in the order in which Kubernetes names them.
var Formats = []Format{JSON, YAML, Protobuf}

// Body is what a client sent.
type Body struct {
	Format Format
	Data   []byte
	// Validation says what to do about unknown and duplicate fields: one of the metav1.FieldValidation constants; empty is Warn.
	Validation string
	// Unmarshal reads JSON into the object, as registry.Resource has it. Nil: as the object's Go type says.
	Unmarshal func(data []byte, obj registry.Object) (strict []error, err error)
}

// Decode reads a body that must hold an object of the kind want into obj. The kind may be left out of the body. It returns warnings, and errors in
// the words of Kubernetes, ready to be answered.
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

// Unmarshal reads JSON into an object by a kind's own rules, or without any as its Go type says. It returns the fields that are unknown or come twice.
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
	meta, raw, err := Unseal(b.Data)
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

// completeKind is what a body says it holds; what it leaves out is as wanted.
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
	case got == want, want.Group == metav1.GroupName && got.Kind == want.Kind: // options are of every group
		return nil
	case !scheme.Scheme.Recognizes(got) && builtIn:
		return cannotHandle(got, want, fmt.Errorf("no kind %q is registered for version %q", got.Kind, got.GroupVersion()))
	case got.Kind == want.Kind:
		return apierrors.NewBadRequest(fmt.Sprintf("the API version in the data (%s) does not match the expected API version (%s)", got.GroupVersion(), want.GroupVersion()))
	case !builtIn: // a kind that users define has no type that could be named
		return apierrors.NewBadRequest(fmt.Sprintf("the kind in the data (%s) does not match the expected kind (%s)", got.Kind, want.Kind))
	}
	// Kubernetes names the Go types: that of the version that came, and that of its own, which has no version.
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

// StrictWarnings are the texts in which Kubernetes tells a client about unknown and duplicate fields. An error of the YAML library holds several.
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

// Encode writes an object of any kind. It sets the kind in the bytes, not in obj.
func Encode(obj runtime.Object, gvk schema.GroupVersionKind, f Format) ([]byte, error) {
	apiVersion, kind := gvk.ToAPIVersionAndKind()
	if f == Protobuf {
		m, ok := obj.(runtime.ProtobufReverseMarshaller)
		if !ok {
			return nil, fmt.Errorf("%s has no protobuf form", kind)
		}
		return Seal(m, runtime.TypeMeta{APIVersion: apiVersion, Kind: kind})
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

// JSONHead begins the JSON of an object whose own JSON lacks the kind; the object's, without its opening brace, follows.
func JSONHead(apiVersion, kind string) []byte {
	return fmt.Appendf(nil, `{"kind":%q,"apiVersion":%q,`, kind, apiVersion)
}

// ToYAML turns JSON into YAML.
func ToYAML(b []byte) ([]byte, error) { return yaml.JSONToYAML(b) }
