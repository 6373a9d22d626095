package volumeapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/internal/kube/notfound"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

// The kinds.
const (
	BackupKind  = "VolumeBackup"
	MoveKind    = "VolumeMove"
	StandbyKind = "VolumeStandby"
)

const requestTimeout = 30 * time.Second

// ErrNotServed means that the cluster does not have these resources.
var ErrNotServed = errors.New("the cluster cannot back up or move volumes: enable the add-on volumes, or finish `xebec upgrade`")

// Resource returns the resource of a kind.
func Resource(kind string) schema.GroupVersionResource {
	return schema.GroupVersionResource{Group: volumeid.Driver, Version: "v1alpha1", Resource: strings.ToLower(kind) + "s"}
}

// Clients has a client for each kind.
type Clients struct {
	Backups  Client[BackupSpec, BackupStatus]
	Moves    Client[MoveSpec, MoveStatus]
	Standbys Client[struct{}, StandbyStatus]
}

// NewClients uses the connection of k.
func NewClients(k kubernetes.Interface) (c Clients) {
	api := k.Discovery().RESTClient()
	c.Backups.api, c.Moves.api, c.Standbys.api = api, api, api
	c.Backups.kind, c.Moves.kind, c.Standbys.kind = BackupKind, MoveKind, StandbyKind
	return c
}

// Client reads and writes one kind. A write replaces its argument with the server's response.
type Client[Spec, Status any] struct {
	api  rest.Interface
	kind string
}

// Get reads an object.
func (c Client[Spec, Status]) Get(ctx context.Context, namespace, name string) (*Object[Spec, Status], error) {
	o := new(Object[Spec, Status])
	return o, do(ctx, c.in(namespace, c.api.Get()).Name(name), nil, o)
}

// List reads the objects of a namespace, or of all if that is empty.
func (c Client[Spec, Status]) List(ctx context.Context, namespace string) ([]*Object[Spec, Status], error) {
	var list struct{ Items []*Object[Spec, Status] }
	err := do(ctx, c.in(namespace, c.api.Get()), nil, &list)
	return list.Items, err
}

// Create creates an object.
func (c Client[Spec, Status]) Create(ctx context.Context, o *Object[Spec, Status]) error {
	o.SetGroupVersionKind(Resource(c.kind).GroupVersion().WithKind(c.kind))
	return do(ctx, c.in(o.Namespace, c.api.Post().SetHeader("Content-Type", "application/json")), o, o)
}

// Update writes an object's annotations and finalizers, unless the object has changed.
func (c Client[Spec, Status]) Update(ctx context.Context, o *Object[Spec, Status]) error {
	patch := []map[string]any{
		{"op": "add", "path": "/metadata/resourceVersion", "value": o.ResourceVersion},
		{"op": "add", "path": "/metadata/annotations", "value": o.Annotations}, {"op": "add", "path": "/metadata/finalizers", "value": o.Finalizers},
	}
	return do(ctx, c.in(o.Namespace, c.api.Patch(types.JSONPatchType)).Name(o.Name), patch, o)
}

// Annotate sets an annotation to "true".
func (c Client[Spec, Status]) Annotate(ctx context.Context, o *Object[Spec, Status], key string) error {
	patch := map[string]any{"metadata": map[string]any{"uid": o.UID, "annotations": map[string]string{key: "true"}}}
	return do(ctx, c.in(o.Namespace, c.api.Patch(types.MergePatchType)).Name(o.Name), patch, o)
}

// SetStatus writes an object's status. Only a new object of the same name is a conflict, so that a
// label cannot void hours of work.
func (c Client[Spec, Status]) SetStatus(ctx context.Context, o *Object[Spec, Status]) error {
	patch := []map[string]any{{"op": "test", "path": "/metadata/uid", "value": o.UID}, {"op": "add", "path": "/status", "value": o.Status}}
	return do(ctx, c.in(o.Namespace, c.api.Patch(types.JSONPatchType)).Name(o.Name).SubResource("status"), patch, o)
}

// Delete also succeeds if the object is gone.
func (c Client[Spec, Status]) Delete(ctx context.Context, o *Object[Spec, Status]) error {
	request := c.in(o.Namespace, c.api.Delete().SetHeader("Content-Type", "application/json")).Name(o.Name)
	if err := do(ctx, request, metav1.NewPreconditionDeleteOptions(string(o.UID)), new(any)); !notfound.Object(err) {
		return err
	}
	return nil
}

// Await reads o again until done accepts it or ctx ends. It outlasts a change of masters.
func (c Client[Spec, Status]) Await(ctx context.Context, o *Object[Spec, Status], done func() bool) error {
	for answered := time.Now(); !done(); {
		if !wait.For(ctx, 200*time.Millisecond) {
			return fmt.Errorf("interrupted, but the work goes on: see `kubectl -n %s get %s %s`", o.Namespace, strings.ToLower(c.kind), o.Name)
		}
		if now, err := c.Get(ctx, o.Namespace, o.Name); err == nil {
			*o, answered = *now, time.Now()
		} else if notfound.Object(err) || time.Since(answered) > 2*time.Minute {
			return err
		}
	}
	return nil
}

func (c Client[Spec, Status]) in(namespace string, r *rest.Request) *rest.Request {
	resource := Resource(c.kind)
	return r.AbsPath("/apis", resource.Group, resource.Version).NamespaceIfScoped(namespace, namespace != "").Resource(resource.Resource)
}

func do[T any](ctx context.Context, r *rest.Request, body any, into *T) error {
	if body != nil {
		text, err := json.Marshal(body)
		if err != nil {
			return err
		}
		r.Body(text)
	}
	result := r.SetHeader("Accept", "application/json").Timeout(requestTimeout).Do(ctx)
	if err := result.Error(); apierrors.IsNotFound(err) && !notfound.Object(err) {
		return ErrNotServed
	} else if err != nil {
		return err
	}
	text, _ := result.Raw() // Its error is the one above.
	*into = *new(T)
	return json.Unmarshal(text, into)
}

// Move creates moves, which may wait for each other, and then waits for them. It calls changed when
// one makes progress, and returns the causes of those that have failed.
func (c Clients) Move(ctx context.Context, moves []*Move, changed func(*Move)) error {
	for _, m := range moves {
		m.GenerateName = m.Spec.Claim + "-"
		if err := c.Moves.Create(ctx, m); err != nil && (m.Name == "" || !apierrors.IsAlreadyExists(err)) {
			return err
		}
	}
	var errs []error
	for _, m := range moves {
		var last Progress
		err := c.Moves.Await(ctx, m, func() bool {
			if m.Status.Progress != last {
				last = m.Status.Progress
				changed(m)
			}
			return last.Phase.Final()
		})
		if last.Phase == Failed {
			err = fmt.Errorf("claim %s/%s: %s", m.Namespace, m.Spec.Claim, last.Message)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
