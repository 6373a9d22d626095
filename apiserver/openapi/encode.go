package openapi

import (
	"bytes"
	"crypto/sha512"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"

	"github.com/klauspost/compress/gzip"
	"k8s.io/kube-openapi/pkg/handler"
	"k8s.io/kube-openapi/pkg/handler3"
	"k8s.io/kube-openapi/pkg/validation/spec"

	"github.com/xebec-io/xebec/apiserver/registry"
)

// encoded is a document in one encoding, compressed.
type encoded struct {
	gzipped []byte
	hash    string // the ETag; the same on all masters
}

// encode compresses and hashes what write writes.
func encode(write func(io.Writer) error) (*encoded, error) {
	var buffer bytes.Buffer
	compressor, hash := gzip.NewWriter(&buffer), sha512.New()
	if err := write(io.MultiWriter(compressor, hash)); err != nil {
		return nil, err
	}
	if err := compressor.Close(); err != nil {
		return nil, err
	}
	return &encoded{gzipped: bytes.Clone(buffer.Bytes()), hash: fmt.Sprintf("%X", hash.Sum(nil))}, nil
}

// writeTo writes the document uncompressed.
func (e *encoded) writeTo(w io.Writer) error {
	r, err := gzip.NewReader(bytes.NewReader(e.gzipped))
	if err == nil {
		_, err = io.Copy(w, r)
	}
	return err
}

// newV3 returns the OpenAPI v3 document of one group and version.
func newV3(resources []*registry.Resource) *document {
	d := &document{resources: resources}
	d.json = sync.OnceValues(func() (*encoded, error) {
		described, err := describeV3(resources)
		if err != nil {
			return nil, err
		}
		return encode(func(w io.Writer) error { return writeJSON(w, described) })
	})
	d.protobuf = sync.OnceValues(func() (*encoded, error) {
		source, err := d.json()
		if err != nil {
			return nil, err
		}
		var text bytes.Buffer
		if err := source.writeTo(&text); err != nil {
			return nil, err
		}
		e, err := encode(func(w io.Writer) error { return writeProtobuf(w, text.Bytes(), handler3.ToV3ProtoBinary) })
		if err == nil {
			e.hash = source.hash // the index has one URL for both encodings
		}
		return e, err
	})
	return d
}

// newV2 returns the OpenAPI v2 document of all resources. With many CRDs it has tens of megabytes,
// and converting it to protobuf in one piece would take gigabytes, so it is encoded in parts.
func newV2(resources []*registry.Resource) *document {
	return &document{
		resources: resources,
		json: sync.OnceValues(func() (*encoded, error) {
			return encode(func(w io.Writer) error { return writeV2JSON(w, resources) })
		}),
		protobuf: sync.OnceValues(func() (*encoded, error) {
			return encode(func(w io.Writer) error { return writeV2Protobuf(w, resources) })
		}),
	}
}

// eachV2Part calls visit with the document of the built-in resources, and then with that of each
// custom resource. A definition occurs only in the first part that needs it.
func eachV2Part(resources []*registry.Resource, visit func(*spec.Swagger) error) error {
	parts := [][]*registry.Resource{nil}
	for _, r := range resources {
		if r.Schema == nil {
			parts[0] = append(parts[0], r)
		} else {
			parts = append(parts, []*registry.Resource{r})
		}
	}
	seen := map[string]bool{}
	for _, part := range parts {
		described, _, err := describe(part, 2)
		if err != nil {
			return err
		}
		for name := range described.Definitions {
			if seen[name] {
				delete(described.Definitions, name)
			}
			seen[name] = true
		}
		if err := visit(described); err != nil {
			return err
		}
	}
	return nil
}

// writeV2Protobuf relies on protobuf's rule that concatenated messages are merged: the lists of
// paths and definitions are appended to each other.
func writeV2Protobuf(w io.Writer, resources []*registry.Resource) error {
	return eachV2Part(resources, func(part *spec.Swagger) error {
		text, err := part.MarshalJSON()
		if err != nil {
			return err
		}
		return writeProtobuf(w, text, handler.ToProtoBinary)
	})
}

// writeV2JSON streams the definitions, and ends with the rest of the document, which is small.
func writeV2JSON(w io.Writer, resources []*registry.Resource) error {
	if _, err := io.WriteString(w, `{"definitions":{`); err != nil {
		return err
	}
	var rest *spec.Swagger
	comma := ""
	err := eachV2Part(resources, func(part *spec.Swagger) error {
		for _, name := range slices.Sorted(maps.Keys(part.Definitions)) {
			text, err := part.Definitions[name].MarshalJSON()
			if err != nil {
				return err
			}
			if _, err := fmt.Fprintf(w, "%s%q:%s", comma, name, text); err != nil {
				return err
			}
			comma = ","
		}
		if part.Definitions = nil; rest == nil {
			rest = part
		} else {
			maps.Copy(rest.Paths.Paths, part.Paths.Paths)
		}
		return nil
	})
	if err != nil {
		return err
	}
	text, err := rest.MarshalJSON()
	if err == nil {
		_, err = fmt.Fprintf(w, "},%s", text[1:])
	}
	return err
}

func writeJSON(w io.Writer, value json.Marshaler) error {
	text, err := value.MarshalJSON()
	if err == nil {
		_, err = w.Write(text)
	}
	return err
}

func writeProtobuf(w io.Writer, text []byte, convert func([]byte) ([]byte, error)) error {
	message, err := convert(text)
	if err == nil {
		_, err = w.Write(message)
	}
	return err
}
