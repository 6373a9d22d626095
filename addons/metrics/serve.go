package metrics

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"
	authorizationv1 "k8s.io/api/authorization/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/discovery/cached/memory"
	"k8s.io/client-go/restmapper"

	"github.com/xebec-io/xebec/addons/internal/extension"
	"github.com/xebec-io/xebec/addons/metrics/internal/autoscale"
	"github.com/xebec-io/xebec/addons/metrics/internal/promapi"
	"github.com/xebec-io/xebec/addons/metrics/internal/query"
	"github.com/xebec-io/xebec/addons/metrics/internal/replica"
	"github.com/xebec-io/xebec/internal/apis/metricsapi"
)

const (
	userQueries       = 4
	autoscalerQueries = 4
	// maxReviews bounds the namespaces for which one request checks a user's permission.
	maxReviews = 1000
)

func (a *addon) handler() http.Handler {
	const group = metricsapi.Group + "/" + metricsapi.Version
	mux := http.NewServeMux()
	mux.Handle("GET /apis/"+group, extension.Discovery(group, metav1.APIResource{Name: "prometheus", Kind: "Prometheus", Namespaced: true, Verbs: []string{"get"}}))
	prometheus := &promapi.API{Queries: a.engine.Pool(userQueries), Targets: a.scraper.States, Rules: a.rules.Groups, Scope: a.scopeOf}
	prometheus.Register(mux, metricsapi.BasePath(""))
	prometheus.Register(mux, "/apis/"+group+"/namespaces/{namespace}/prometheus")

	scaling := http.NewServeMux()
	(&autoscale.API{
		Queries: a.engine.Pool(autoscalerQueries), Pods: a.pods, Kind: a.kindFinder(),
		Window: func() time.Duration { return 4 * a.settings.Load().Scrape.Interval },
	}).Register(scaling)
	autoscale.Discovery(mux)
	mux.Handle("/apis/", only(func(u *extension.User) bool { return u.Proxied }, "send this request to the API server", scaling))
	mux.Handle(replica.PathPrefix, only(func(u *extension.User) bool { return u.Peer }, "this path is for the add-on's replicas", a.replica.Handler()))
	return mux
}

func only(admits func(*extension.User) bool, refusal string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !admits(extension.UserFrom(r.Context())) {
			extension.WriteError(w, apierrors.NewForbidden(schema.GroupResource{}, "", errors.New(refusal)))
			return
		}
		next.ServeHTTP(w, r)
	})
}

// scopeOf lets a user see the namespaces in which they may list pods, and the series without a
// namespace if they may list nodes.
func (a *addon) scopeOf(r *http.Request) (scope query.Scope, err error) {
	ctx, namespace := r.Context(), r.PathValue("namespace")
	scope.AllNamespaces, err = a.mayList(ctx, "pods", namespace)
	switch {
	case err != nil:
		return query.Scope{}, err
	case namespace != "" && scope.AllNamespaces:
		return query.Namespace(namespace), nil
	case namespace != "":
		return query.Scope{}, forbidden("user %q may not list pods in namespace %q, and so may not read its metrics", extension.UserFrom(ctx).Username, namespace)
	}
	if scope.Cluster, err = a.mayList(ctx, "nodes", ""); err == nil && !scope.AllNamespaces {
		scope.Namespaces, err = a.readableNamespaces(ctx)
	}
	return scope, err
}

func (a *addon) readableNamespaces(ctx context.Context) ([]string, error) {
	all, _ := a.namespaces.List(labels.Everything())
	if len(all) > maxReviews {
		return nil, forbidden("the cluster has more than %d namespaces: use the path of one, such as %s", maxReviews, metricsapi.BasePath("NAME"))
	}
	names := make([]string, len(all))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(8)
	for i, n := range all {
		g.Go(func() error {
			ok, err := a.mayList(ctx, "pods", n.Name)
			if ok {
				names[i] = n.Name
			}
			return err
		})
	}
	err := g.Wait()
	return slices.DeleteFunc(names, func(name string) bool { return name == "" }), err
}

func (a *addon) mayList(ctx context.Context, resource, namespace string) (bool, error) {
	ok, err := a.server.Allowed(ctx, extension.UserFrom(ctx), authorizationv1.ResourceAttributes{Verb: "list", Resource: resource, Namespace: namespace})
	if err != nil {
		return false, &promapi.Error{Code: http.StatusServiceUnavailable, Type: "unavailable", Err: fmt.Errorf("check the user's permissions: %w", err)}
	}
	return ok, nil
}

func forbidden(format string, args ...any) error {
	return &promapi.Error{Code: http.StatusForbidden, Type: "forbidden", Err: fmt.Errorf(format, args...)}
}

// kindFinder returns a lookup that reads the API's discovery when it is first needed.
func (a *addon) kindFinder() func(schema.GroupResource) (schema.GroupVersionKind, error) {
	mapper := restmapper.NewDeferredDiscoveryRESTMapper(memory.NewMemCacheClient(a.client.Discovery()))
	reload := rate.Sometimes{Interval: 10 * time.Second}
	return func(resource schema.GroupResource) (schema.GroupVersionKind, error) {
		kinds, err := mapper.KindsFor(resource.WithVersion(""))
		if meta.IsNoMatchError(err) { // it may be a new custom resource
			reload.Do(mapper.Reset)
			kinds, err = mapper.KindsFor(resource.WithVersion(""))
		}
		if meta.IsNoMatchError(err) {
			err = apierrors.NewBadRequest(fmt.Sprintf("the cluster has no resource %s", resource))
		}
		if err != nil {
			return schema.GroupVersionKind{}, err
		}
		return kinds[0], nil
	}
}
