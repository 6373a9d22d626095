package migration

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
)

const definitionsPath = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"

// definition is the part of a CustomResourceDefinition that a migration needs.
type definition struct {
	Metadata metav1.ObjectMeta `json:"metadata"`
	Spec     struct {
		Versions []struct {
			Name    string `json:"name"`
			Storage bool   `json:"storage"`
		} `json:"versions"`
	} `json:"spec"`
}

// definitionOf returns nil for a resource that is not a custom resource.
func (c *Controller) definitionOf(ctx context.Context, r schema.GroupResource) (*definition, error) {
	text, err := c.cfg.Client.Discovery().RESTClient().Get().AbsPath(definitionsPath, r.String()).
		SetHeader("Accept", "application/json").DoRaw(ctx)
	if apierrors.IsNotFound(err) {
		return nil, nil
	} else if err != nil {
		return nil, fmt.Errorf("get the CRD %s: %w", r, err)
	}
	d := new(definition)
	return d, json.Unmarshal(text, d)
}

// dropOldVersions leaves only the storage version in the CRD's status.storedVersions, so that the
// others can be removed from its spec. before is the CRD at the start of the migration.
func (c *Controller) dropOldVersions(ctx context.Context, before *definition) error {
	now, err := c.definitionOf(ctx, schema.ParseGroupResource(before.Metadata.Name))
	if err != nil {
		return err
	}
	if now == nil || now.Metadata.UID != before.Metadata.UID || now.Metadata.Generation != before.Metadata.Generation {
		return refusal{errors.New("the CRD changed during the migration: create another StorageVersionMigration")}
	}
	var stored []string
	for _, v := range now.Spec.Versions {
		if v.Storage {
			stored = append(stored, v.Name)
		}
	}
	patch, err := json.Marshal(map[string]any{
		"metadata": map[string]any{"resourceVersion": now.Metadata.ResourceVersion},
		"status":   map[string]any{"storedVersions": stored},
	})
	if err != nil {
		return err
	}
	return c.cfg.Client.Discovery().RESTClient().Patch(types.MergePatchType).
		AbsPath(definitionsPath, now.Metadata.Name, "status").Body(patch).Do(ctx).Error()
}
