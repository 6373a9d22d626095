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

// get answers with one object: from the store, unless the client says which resourceVersion is new enough.
func (c *call) get() error {
	version := c.query.Get("resourceVersion")
	if version == "" {
		obj, err := c.api.Writer.Get(c.context(), c.row, c.Namespace, c.Name)
		if err != nil {
			return err
		}
		return c.object(200, obj)
	}
	if err := c.reach(version); err != nil {
		return err
	}
	kind := c.api.Cache.Kind(c.row)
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

// awaitVersion bounds how long a client waits for a revision that this server has not seen yet.
const awaitVersion = 3 * time.Second

// await waits until the cache is as new as a client asks. A revision far ahead is an error that the client understands.
func (c *call) await(revision kv.Revision) error {
	if c.api.Cache.Revision() >= max(revision, 1) {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.context(), awaitVersion)
	defer cancel()
	err := c.api.Cache.Wait(ctx, max(revision, 1))
	if !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	tooLarge := apierrors.NewTimeoutError(fmt.Sprintf("Too large resource version: %d, current: %d", revision, c.api.Cache.Revision()), 1)
	tooLarge.ErrStatus.Details.Causes = []metav1.StatusCause{{Type: metav1.CauseTypeResourceVersionTooLarge, Message: "Too large resource version"}}
	return tooLarge
}

// reach brings the cache to what a list or watch needs to see: everything acknowledged before (""), anything ("0"), or at least a revision.
func (c *call) reach(version string) error {
	if version == "" {
		return c.api.Cache.Sync(c.context())
	}
	revision, err := parseVersion(version)
	if err != nil {
		return err
	}
	return c.await(revision)
}

// prefix is where the selected objects are stored.
func (s *selection) prefix(k *cache.Kind) string {
	switch {
	case s.scope.Name != "":
		return k.Key(s.namespace, s.scope.Name)
	case s.namespace != "":
		return k.Key(s.namespace, "")
	}
	return k.Prefix
}
