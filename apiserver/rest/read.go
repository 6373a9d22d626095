package rest

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/cache"
)

// get responds with one object. It reads from the store, or from the watch cache if the request has
// a resourceVersion.
func (c *call) get() error {
	version := c.query.Get("resourceVersion")
	if version == "" {
		obj, err := c.api.Writer.Get(c.context(), c.resource, c.Namespace, c.Name)
		if err != nil {
			return err
		}
		return c.object(200, obj)
	}
	if err := c.waitForVersion(version); err != nil {
		return err
	}
	kind := c.api.Cache.Kind(c.resource)
	obj := kind.Get(kind.Key(c.Namespace, c.Name))
	if obj == nil {
		return apierrors.NewNotFound(c.groupResource(), c.Name)
	}
	return c.object(200, obj)
}

func parseVersion(s string) (kv.Revision, error) {
	v, err := strconv.ParseUint(s, 10, 63)
	if err != nil {
		return 0, apierrors.NewBadRequest("invalid resource version: " + field.Invalid(field.NewPath("resourceVersion"), s, err.Error()).Error())
	}
	return kv.Revision(v), nil
}

// versionWaitTimeout limits the wait for a revision that the watch cache has not reached yet.
const versionWaitTimeout = 3 * time.Second

// await waits until the watch cache has reached a revision. On timeout it returns the "Too large
// resource version" error, which clients recognize.
func (c *call) await(revision kv.Revision) error {
	if c.api.Cache.Revision() >= max(revision, 1) {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.context(), versionWaitTimeout)
	defer cancel()
	err := c.api.Cache.Wait(ctx, max(revision, 1))
	if !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	tooLarge := apierrors.NewTimeoutError(fmt.Sprintf("Too large resource version: %d, current: %d", revision, c.api.Cache.Revision()), 1)
	tooLarge.ErrStatus.Details.Causes = []metav1.StatusCause{{Type: metav1.CauseTypeResourceVersionTooLarge, Message: "Too large resource version"}}
	return tooLarge
}

// waitForVersion waits until the watch cache is fresh enough for a list or watch: up to date for
// "", filled for "0", and otherwise at least at the given resourceVersion.
func (c *call) waitForVersion(version string) error {
	if version == "" {
		return c.api.Cache.Sync(c.context())
	}
	revision, err := parseVersion(version)
	if err != nil {
		return err
	}
	return c.await(revision)
}

// prefix returns the key prefix of the selected objects.
func (s *selection) prefix(k *cache.Kind) string {
	switch {
	case s.scope.Name != "":
		return k.Key(s.namespace, s.scope.Name)
	case s.namespace != "":
		return k.Key(s.namespace, "")
	}
	return k.Prefix
}
