// Package federationmanifest has the objects that make a cluster the hub or a member.
package federationmanifest

import (
	"embed"
	"fmt"
	"strconv"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	mcscrd "sigs.k8s.io/mcs-api/config/crd"

	"github.com/xebec-io/xebec/internal/kube/manifest"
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
		more, err := manifest.Parse(text, "$IMAGE", strconv.Quote(image))
		if err != nil {
			return nil, fmt.Errorf("manifest %s: %w", name, err)
		}
		objects = append(objects, more...)
	}
	return objects, nil
}
