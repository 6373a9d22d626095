package admission

import (
	"context"
	"slices"

	"k8s.io/apimachinery/pkg/util/json"

	"github.com/xebec-io/xebec/apiserver/authz"
	"github.com/xebec-io/xebec/internal/apis/volumeapi"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

// guardVolumeCopies reserves for cluster administrators what reaches beyond a namespace, even if a
// Role has wildcards. The masters read, overwrite and delete the data that a status or an ID names.
func guardVolumeCopies(_ context.Context, a *Attributes, cluster Cluster) error {
	if a.User == nil || a.Resource.Group != volumeid.Driver {
		return nil
	}
	var b struct {
		Spec volumeapi.BackupSpec `json:"spec"`
	}
	text, err := json.Marshal(a.Object)
	if err == nil {
		err = json.Unmarshal(text, &b)
	}
	var what string
	switch {
	case a.Subresource != "":
		what = "write this status"
	case a.Operation == Create && b.Spec.ID != "":
		what = "refer to a backup by its ID"
	case a.Operation == Create && b.Spec.Scheduled:
		what = "make a backup that lets others expire"
	case a.Object.GetAnnotations()[volumeapi.DeleteData] != "" && (a.Old == nil || a.Old.GetAnnotations()[volumeapi.DeleteData] == ""):
		what = "delete a backup from the target"
	case a.Old != nil && slices.Contains(a.Old.GetFinalizers(), volumeapi.Finalizer) && !slices.Contains(a.Object.GetFinalizers(), volumeapi.Finalizer):
		what = "abandon a copy on its node"
	default:
		return err
	}
	if ok, _ := cluster.Allowed(authz.Attributes{User: a.User, Verb: "*", Group: "*", Resource: "*"}); !ok {
		return forbidden(a, "it takes the role cluster-admin to %s", what)
	}
	return nil
}

// checkVolumePolicy rejects a mistyped annotation, which would otherwise leave a volume unprotected.
// An object that already has one stays writable.
func checkVolumePolicy(_ context.Context, a *Attributes, _ Cluster) error {
	check := func(annotations map[string]string) (err error) {
		if a.Resource.Namespaced {
			_, err = volumeapi.PolicyOf(nil, annotations)
		} else {
			_, err = volumeapi.PolicyOf(annotations, nil)
		}
		return err
	}
	if err := check(a.Object.GetAnnotations()); err != nil && (a.Old == nil || check(a.Old.GetAnnotations()) == nil) {
		return forbidden(a, "%v", err)
	}
	return nil
}
