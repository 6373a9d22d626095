// Package migration carries out StorageVersionMigrations. It sends an empty patch to every object of
// a resource, which makes the API server store the object in the current storage version and with
// the current encryption key.
//
// A migration that is interrupted starts again. Objects that are up to date are not written.
package migration

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	migrationv1 "k8s.io/api/storagemigration/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/controllers/resource"
)

const (
	pageSize = 500
	// discoveryWait is how long a resource may take to be served, as a new CRD's does.
	discoveryWait = time.Minute

	running   = string(migrationv1.MigrationRunning)
	succeeded = string(migrationv1.MigrationSucceeded)
	failed    = string(migrationv1.MigrationFailed)
)

// Controller runs one migration at a time.
type Controller struct {
	*reconcile.Loop[string]
	cfg     reconcile.Config
	objects metadata.Interface
	// progress is where each running migration continues. Only the single worker uses it.
	progress map[string]*progress
}

// progress is the state of a migration between two pages.
type progress struct {
	uid      types.UID
	resource schema.GroupVersionResource
	crd      *definition // nil for a built-in resource
	next     string      // the continue token of the list
	checked  int
}

// refusal is a permanent error, which a retry would not fix.
type refusal struct{ error }

// New returns the controller.
func New(cfg reconcile.Config, objects metadata.Interface) (*Controller, error) {
	c := &Controller{cfg: cfg, objects: objects, progress: map[string]*progress{}}
	c.Loop = reconcile.NewLoop(cfg, "storageversionmigrator", 1, c.sync)
	migrations := cfg.Informers.Storagemigration().V1().StorageVersionMigrations().Informer()
	return c, reconcile.Watch(c.Loop, migrations, func(old, new *migrationv1.StorageVersionMigration) {
		if new == nil {
			c.Add(old.Name)
		} else if !finished(new) {
			c.Add(new.Name)
		}
	})
}

func finished(m *migrationv1.StorageVersionMigration) bool {
	return meta.IsStatusConditionTrue(m.Status.Conditions, succeeded) || meta.IsStatusConditionTrue(m.Status.Conditions, failed)
}

// sync migrates one page of objects and reports the progress.
func (c *Controller) sync(ctx context.Context, name string) error {
	api := c.cfg.Client.StoragemigrationV1().StorageVersionMigrations()
	m, err := api.Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) || err == nil && finished(m) {
		delete(c.progress, name)
		return nil
	} else if err != nil {
		return err
	}
	set := func(kind string, status metav1.ConditionStatus, reason, message string) bool {
		return meta.SetStatusCondition(&m.Status.Conditions, metav1.Condition{Type: kind, Status: status, Reason: reason, Message: message})
	}
	done, err := c.step(ctx, m)
	switch _, refused := errors.AsType[refusal](err); {
	case refused:
		set(running, metav1.ConditionFalse, "StorageVersionMigrationFailed", "")
		set(failed, metav1.ConditionTrue, "StorageVersionMigrationFailed", err.Error())
		err = nil
	case err != nil:
		if !set(running, metav1.ConditionTrue, "StorageVersionMigrationInProgress", "retrying: "+err.Error()) {
			return err
		}
	case done:
		set(running, metav1.ConditionFalse, "StorageVersionMigrationSucceeded", "")
		set(succeeded, metav1.ConditionTrue, "StorageVersionMigrationSucceeded", fmt.Sprintf("objects up to date: %d", c.progress[name].checked))
		delete(c.progress, name)
	default:
		set(running, metav1.ConditionTrue, "StorageVersionMigrationInProgress", fmt.Sprintf("objects up to date so far: %d", c.progress[name].checked))
		c.Add(name)
	}
	_, statusErr := api.UpdateStatus(ctx, m, metav1.UpdateOptions{})
	return errors.Join(err, statusErr)
}

// step migrates the next page, and reports whether it was the last.
func (c *Controller) step(ctx context.Context, m *migrationv1.StorageVersionMigration) (done bool, err error) {
	p := c.progress[m.Name]
	if p == nil || p.uid != m.UID {
		if p, err = c.begin(ctx, m); err != nil {
			return false, err
		}
		c.progress[m.Name] = p
	}
	api := c.objects.Resource(p.resource)
	page, err := api.List(ctx, metav1.ListOptions{Limit: pageSize, Continue: p.next})
	if apierrors.IsResourceExpired(err) || apierrors.IsNotFound(err) {
		delete(c.progress, m.Name)
	}
	if err != nil {
		return false, fmt.Errorf("list %s: %w", m.Spec.Resource.String(), err)
	}
	if m.Status.ResourceVersion == "" {
		m.Status.ResourceVersion = page.ResourceVersion
	}
	for _, o := range page.Items {
		_, err := api.Namespace(o.Namespace).Patch(ctx, o.Name, types.MergePatchType, []byte("{}"), metav1.PatchOptions{})
		if err == nil || apierrors.IsNotFound(err) {
			continue
		}
		wrapped := fmt.Errorf("rewrite %s: %w", cache.MetaObjectToName(&o), err)
		if apierrors.IsInvalid(err) || apierrors.IsForbidden(err) || apierrors.IsBadRequest(err) || apierrors.IsRequestEntityTooLargeError(err) {
			return false, refusal{wrapped}
		}
		return false, wrapped
	}
	if page.Continue == "" && p.crd != nil {
		if err := c.dropOldVersions(ctx, p.crd); err != nil {
			return false, err
		}
	}
	p.next, p.checked = page.Continue, p.checked+len(page.Items)
	return p.next == "", nil
}

func (c *Controller) begin(ctx context.Context, m *migrationv1.StorageVersionMigration) (*progress, error) {
	want := schema.GroupResource(m.Spec.Resource)
	served, incomplete := resource.Served(c.cfg.Client.Discovery())
	i := slices.IndexFunc(served, func(r resource.Resource) bool { return r.Preferred && r.GroupResource() == want })
	if i < 0 {
		err := fmt.Errorf("the resource %s is not served: use the plural name and group that `kubectl api-resources` shows", want)
		if incomplete == nil && time.Since(m.CreationTimestamp.Time) > discoveryWait {
			return nil, refusal{err}
		}
		return nil, errors.Join(err, incomplete)
	}
	if !served[i].Can("list", "patch") {
		return nil, refusal{fmt.Errorf("the resource %s cannot be listed and patched", want)}
	}
	crd, err := c.definitionOf(ctx, want)
	return &progress{uid: m.UID, resource: served[i].GroupVersionResource, crd: crd}, err
}
