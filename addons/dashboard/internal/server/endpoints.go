package server

import (
	"context"
	"net/http"
	"time"

	"github.com/xebec-io/xebec/addons/dashboard/internal/cluster"
)

// endpoint answers a request of a user who is signed in.
type endpoint func(context.Context, *user, request) (any, error)

type request struct{ *http.Request }

func (r request) param(name string) string { return r.URL.Query().Get(name) }
func (r request) namespace() string        { return r.param("namespace") }
func (r request) member() string           { return r.param("cluster") }

func (r request) ref() cluster.Ref {
	return cluster.Ref{Kind: r.param("kind"), Namespace: r.namespace(), Name: r.param("name")}
}

func (s *Server) endpoints() map[string]endpoint {
	return map[string]endpoint{
		"GET /api/user":     func(_ context.Context, u *user, _ request) (any, error) { return u.User, nil },
		"GET /api/clusters": func(ctx context.Context, u *user, _ request) (any, error) { return u.Members(ctx) },
		"GET /api/masters":  func(ctx context.Context, u *user, _ request) (any, error) { return u.Masters(ctx) },

		"GET /api/access":   ofNamespace((*cluster.Client).Access),
		"GET /api/problems": s.problems,
		"GET /api/capacity": ofNamespace((*cluster.Client).Capacity),
		"GET /api/changes":  ofNamespace((*cluster.Client).Changes),
		"GET /api/alerts":   ofNamespace((*cluster.Client).Alerts),
		"GET /api/targets":  ofNamespace((*cluster.Client).Targets),
		"GET /api/releases": ofNamespace((*cluster.Client).Releases),

		"GET /api/object":    ofObject((*cluster.Client).Object),
		"GET /api/explain":   ofObject((*cluster.Client).Explain),
		"GET /api/map":       ofObject((*cluster.Client).Map),
		"GET /api/document":  ofObject((*cluster.Client).Document),
		"GET /api/revisions": ofObject((*cluster.Client).Revisions),
		"GET /api/timeline":  ofObject((*cluster.Client).Timeline),

		"GET /api/search": func(ctx context.Context, u *user, r request) (any, error) {
			return u.Search(ctx, r.namespace(), r.param("query"))
		},
		"GET /api/chart": func(ctx context.Context, u *user, r request) (any, error) {
			span, _ := time.ParseDuration(r.param("range")) // Chart rejects zero.
			return u.Chart(ctx, r.namespace(), r.param("query"), span)
		},
		"GET /api/secret": func(ctx context.Context, u *user, r request) (any, error) {
			return u.Reveal(ctx, r.namespace(), r.param("name"), r.param("key"), r.param("annotation") == "true")
		},

		"POST /api/apply":  withBody(func(ctx context.Context, u *user, e cluster.Edit) (any, error) { return u.Apply(ctx, e) }),
		"POST /api/act":    withBody(func(ctx context.Context, u *user, a cluster.Action) (any, error) { return nil, u.Act(ctx, a) }),
		"POST /api/deploy": withBody(func(ctx context.Context, u *user, a cluster.Application) (any, error) { return nil, u.Deploy(ctx, a) }),
		"POST /api/create": withBody(func(ctx context.Context, u *user, m cluster.Manifest) (any, error) { return u.Create(ctx, m) }),

		"POST /api/undo-plan": withBody(func(ctx context.Context, u *user, undo cluster.Undo) (any, error) { return u.PlanUndo(ctx, undo) }),
		"POST /api/undo":      withBody(func(ctx context.Context, u *user, undo cluster.Undo) (any, error) { return u.Undo(ctx, undo) }),
	}
}

// problems lets users take turns at diagnosing the whole cluster, which holds all pods in memory.
func (s *Server) problems(ctx context.Context, u *user, r request) (any, error) {
	if r.namespace() == "" {
		select {
		case s.diagnoses <- struct{}{}:
			defer func() { <-s.diagnoses }()
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return u.Problems(ctx, r.namespace())
}

func ofNamespace[T any](read func(*cluster.Client, context.Context, string) (T, error)) endpoint {
	return func(ctx context.Context, u *user, r request) (any, error) { return read(u.Client, ctx, r.namespace()) }
}

func ofObject[T any](read func(*cluster.Client, context.Context, cluster.Ref) (T, error)) endpoint {
	return func(ctx context.Context, u *user, r request) (any, error) { return read(u.Client, ctx, r.ref()) }
}

func withBody[T any](change func(context.Context, *user, T) (any, error)) endpoint {
	return func(ctx context.Context, u *user, r request) (any, error) {
		var body T
		if err := decode(r.Request, maxBody, &body); err != nil {
			return nil, err
		}
		return change(ctx, u, body)
	}
}
