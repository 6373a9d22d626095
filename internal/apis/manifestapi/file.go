package manifestapi

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	kubejson "k8s.io/apimachinery/pkg/util/json"
	kubeyaml "k8s.io/apimachinery/pkg/util/yaml"

	"github.com/xebec-io/xebec/internal/configfile"
)

// MaxObjects bounds the objects of a set, so that its inventory fits into one object.
const MaxObjects = 4000

// File is a file of manifests, in UTF-8.
type File struct {
	// Name is relative to the source, with slashes.
	Name string `json:"name"`
	Text string `json:"text,omitempty"`
	// Held marks a file or folder whose text is unknown. Its objects are neither applied nor pruned.
	Held bool `json:"held,omitempty"`
	// Problem says why it is held, unless the user has asked for that.
	Problem string `json:"problem,omitempty"`
}

// Objects parses the file: JSON, or YAML with any number of documents. Lists are replaced by their
// items. Errors never quote the text, since it may hold Secrets.
func (f File) Objects() ([]*unstructured.Unstructured, error) {
	objects, err := f.parse()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", f.Name, err)
	}
	return objects, nil
}

func (f File) parse() (objects []*unstructured.Unstructured, _ error) {
	if f.Problem != "" {
		return nil, errors.New(f.Problem)
	}
	if err := CheckYAML([]byte(f.Text)); err != nil {
		return nil, err
	}
	decoder := kubeyaml.NewYAMLOrJSONDecoder(strings.NewReader(f.Text), 4096)
	for {
		var raw json.RawMessage
		var document any
		if err := decoder.Decode(&raw); errors.Is(err, io.EOF) {
			return objects, nil
		} else if err != nil {
			return nil, fmt.Errorf("object %d cannot be converted to JSON: check its keys, anchors and tags", len(objects)+1)
		} else if len(raw) == 0 {
			continue
		}
		err := kubejson.Unmarshal(raw, &document)
		if err == nil {
			objects, err = appendObjects(objects, document)
		}
		if err != nil {
			return nil, err
		}
	}
}

// CheckYAML finds syntax errors, with their lines in the file, and a forgotten `---`. That would
// merge two objects, and the first would be pruned.
func CheckYAML(text []byte) error {
	if json.Valid(text) {
		return nil
	}
	roots, err := configfile.Parse(text)
	if err != nil {
		return err
	}
	for _, root := range roots {
		if root.Kind != yaml.MappingNode {
			continue
		}
		seen := map[string]bool{}
		for pair := range slices.Chunk(root.Content, 2) {
			if seen[pair[0].Value] {
				return fmt.Errorf("line %d: the object already has this key: put a line with --- between two objects", pair[0].Line)
			}
			seen[pair[0].Value] = true
		}
	}
	return nil
}

func appendObjects(objects []*unstructured.Unstructured, document any) (_ []*unstructured.Unstructured, err error) {
	if document == nil {
		return objects, nil
	}
	fields, _ := document.(map[string]any)
	o := &unstructured.Unstructured{Object: fields}
	if items, ok := fields["items"].([]any); ok && strings.HasSuffix(o.GetKind(), "List") {
		for _, item := range items {
			if objects, err = appendObjects(objects, item); err != nil {
				return nil, err
			}
		}
		return objects, nil
	}
	namespace, _, _ := unstructured.NestedFieldNoCopy(fields, "metadata", "namespace")
	if o.GroupVersionKind().Version == "" || o.GetKind() == "" || o.GetName() == "" {
		return nil, fmt.Errorf("object %d needs apiVersion, kind and metadata.name; files of values or for Kustomize belong elsewhere", len(objects)+1)
	} else if _, ok := namespace.(string); !ok && namespace != nil {
		return nil, fmt.Errorf("object %d has a namespace that is not text: put it in quotes", len(objects)+1)
	}
	// The output of `kubectl get` has these.
	delete(fields, "status")
	for _, name := range []string{"uid", "resourceVersion", "generation", "creationTimestamp", "managedFields"} {
		unstructured.RemoveNestedField(fields, "metadata", name)
	}
	return append(objects, o), nil
}
