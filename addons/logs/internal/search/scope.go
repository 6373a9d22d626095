package search

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	authorizationv1 "k8s.io/api/authorization/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/xebec-io/xebec/addons/internal/extension"
	"github.com/xebec-io/xebec/addons/logs/internal/filter"
	"github.com/xebec-io/xebec/internal/apis/logsapi"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	apiTimeout      = 30 * time.Second
	parallelReviews = 16
	recheckInterval = 5 * time.Second
)

// permission returns what a user needs for a query, in each namespace that it covers.
func permission(q logsapi.Query) authorizationv1.ResourceAttributes {
	switch q.Source {
	case logsapi.Events:
		return authorizationv1.ResourceAttributes{Verb: "list", Version: "v1", Resource: "events"}
	case logsapi.System:
		return authorizationv1.ResourceAttributes{Verb: "get", Version: "v1", Resource: "nodes", Subresource: "log", Name: q.Node}
	}
	return authorizationv1.ResourceAttributes{Verb: "get", Version: "v1", Resource: "pods", Subresource: "log", Name: q.Pod}
}

// scope returns what a user may read, or Forbidden if that is nothing.
//
// A permission in a namespace begins with that namespace. An earlier one of the same name may have
// belonged to others, so its logs need the permission for the whole cluster.
func (s *server) scope(ctx context.Context, user *extension.User, q logsapi.Query) (filter.Scope, error) {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	access := permission(q)
	if all, err := s.Extension.Allowed(ctx, user, access); all || err != nil {
		return filter.Scope{All: all}, err
	}
	scope, where := filter.Scope{Namespaces: map[string]time.Time{}}, "at the cluster scope"
	if q.Source != logsapi.System {
		if where = "in any namespace"; q.Namespace != "" {
			where = fmt.Sprintf("in the namespace %q", q.Namespace)
		}
		namespaces, err := s.namespaces(ctx, q.Namespace)
		if err != nil {
			return scope, fmt.Errorf("list the namespaces: %w", err)
		}
		var mu sync.Mutex
		group, ctx := errgroup.WithContext(ctx)
		group.SetLimit(parallelReviews)
		for _, namespace := range namespaces {
			access := access
			access.Namespace = namespace.Name
			group.Go(func() error {
				allowed, err := s.Extension.Allowed(ctx, user, access)
				mu.Lock()
				defer mu.Unlock()
				if allowed {
					scope.Namespaces[namespace.Name] = namespace.CreationTimestamp.Time
				}
				return err
			})
		}
		if err := group.Wait(); err != nil {
			return scope, err
		}
	}
	if len(scope.Namespaces) > 0 {
		return scope, nil
	}
	return scope, &apierrors.StatusError{ErrStatus: metav1.Status{
		Status: metav1.StatusFailure, Code: http.StatusForbidden, Reason: metav1.StatusReasonForbidden,
		Message: fmt.Sprintf("user %q cannot %s resource %q %s", user.Username, access.Verb, path.Join(access.Resource, access.Subresource), where),
	}}
}

// awaitLoss returns when ctx ends, or with an error when a user has lost a part of a scope.
func (s *server) awaitLoss(ctx context.Context, user *extension.User, q logsapi.Query, had filter.Scope) error {
	for wait.For(ctx, recheckInterval) {
		has, err := s.scope(ctx, user, q)
		if has.All || err != nil && !apierrors.IsForbidden(err) {
			continue
		}
		lost := had.All
		for name, since := range had.Namespaces {
			lost = lost || !has.Namespaces[name].Equal(since)
		}
		if lost {
			return errors.New("the user has lost a permission")
		}
	}
	return nil
}

// namespaces returns the namespace with a name if it exists, or all if the name is empty.
func (s *server) namespaces(ctx context.Context, name string) ([]metav1.PartialObjectMetadata, error) {
	var options metav1.ListOptions
	if name != "" {
		options.FieldSelector = fields.OneTermEqualSelector("metadata.name", name).String()
	}
	list, err := s.Metadata.Resource(corev1.SchemeGroupVersion.WithResource("namespaces")).List(ctx, options)
	if err != nil {
		return nil, err
	}
	return list.Items, nil
}
