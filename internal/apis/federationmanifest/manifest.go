// Package federationmanifest has the objects that make a cluster the hub or a member.
package federationmanifest

import (
	"embed"
	"errors"
	"fmt"
	"io"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/yaml"
	mcscrd "sigs.k8s.io/mcs-api/config/crd"
)

//go:embed *.yaml
var files embed.FS

// upstream has the manifests that come from other modules.
var upstream = map[string][]byte{"serviceexports": mcscrd.ServiceExportCRD, "serviceimports": mcscrd.ServiceImportCRD}

// Hub returns the objects of the hub, in the order of their creation. The hub also gets those of a
// member.
func Hub(image string) ([]*unstructured.Unstructured, error) {
	return read(image, "namespace.yaml", "policies.yaml", "placement-crd.yaml", "internal-crds.yaml", "member-role.yaml", "hub.yaml", "relay.yaml")
}

// Member returns the objects of a member, in the order of their creation.
func Member(image string) ([]*unstructured.Unstructured, error) {
	return read(image, "namespace.yaml", "serviceexports", "serviceimports", "mcs.yaml", "agent.yaml")
}

func read(image string, names ...string) (objects []*unstructured.Unstructured, err error) {
	for _, name := range names {
		text := upstream[name]
		if text == nil {
			if text, err = files.ReadFile(name); err != nil {
				return nil, err
			}
		}
		decoder := yaml.NewYAMLOrJSONDecoder(strings.NewReader(strings.ReplaceAll(string(text), "$IMAGE", fmt.Sprintf("%q", image))), 4096)
		for {
			o := &unstructured.Unstructured{}
			if err := decoder.Decode(o); errors.Is(err, io.EOF) {
				break
			} else if err != nil {
				return nil, fmt.Errorf("manifest %s: %w", name, err)
			}
			objects = append(objects, o)
		}
	}
	return objects, nil
}
