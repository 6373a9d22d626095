package rest

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// Path is the parsed URL path of a resource request.
//
//	/api/v1/namespaces/default/pods/web/log
//	     |             |       |    |   |
//	     Version       |       |    |   Subresource
//	                   |       |    Name
//	                   |       Resource
//	                   Namespace
//
// In /apis/apps/v1/... the group precedes the version. Without a namespace the resource follows the
// version.
type Path struct {
	Group, Version, Namespace, Resource, Name, Subresource string
	Rest                                                   string // the path after the subresource
	// watch is set for the deprecated watch path, /api/v1/watch/pods.
	watch bool
}

// ParsePath parses a URL path and reports whether it names a resource.
func ParsePath(path string) (Path, bool) {
	// The fixed capacity usually keeps parts on the stack.
	parts := slices.AppendSeq(make([]string, 0, 8), strings.SplitSeq(strings.Trim(path, "/"), "/"))
	var p Path
	switch {
	case len(parts) >= 3 && parts[0] == "api":
		p.Version, parts = parts[1], parts[2:]
	case len(parts) >= 4 && parts[0] == "apis":
		p.Group, p.Version, parts = parts[1], parts[2], parts[3:]
	default:
		return p, false
	}
	if parts[0] == "watch" && len(parts) > 1 {
		p.watch, parts = true, parts[1:]
	}
	// The segment after a namespace's name is a resource in that namespace, unless it is one of the
	// namespace's own subresources.
	if parts[0] == "namespaces" && len(parts) > 2 && parts[2] != "status" && parts[2] != "finalize" {
		p.Namespace, parts = parts[1], parts[2:]
	}
	for i, field := range []*string{&p.Resource, &p.Name, &p.Subresource} {
		if i < len(parts) {
			*field = parts[i]
		}
	}
	if len(parts) > 3 {
		p.Rest = strings.Join(parts[3:], "/")
	}
	if p.Resource == "namespaces" && p.Group == "" {
		p.Namespace = ""
	}
	return p, p.Resource != ""
}

type pathKey struct{}

// WithPath parses a request's URL path and returns a context in which PathOf finds the result.
func WithPath(ctx context.Context, urlPath string) context.Context {
	return context.WithValue(ctx, pathKey{}, parseResourcePath(urlPath))
}

// PathOf returns the resource that a request names, or nil for a non-resource URL. The result is
// shared and must not be modified. The path is parsed here if the request has not passed WithPath.
func PathOf(r *http.Request) *Path {
	if p, ok := r.Context().Value(pathKey{}).(*Path); ok {
		return p
	}
	return parseResourcePath(r.URL.Path)
}

func parseResourcePath(urlPath string) *Path {
	if p, ok := ParsePath(urlPath); ok {
		return &p
	}
	return nil
}

// Verb returns the authorization verb of a request: get, list, watch, create, update, patch, delete
// or deletecollection.
func (p *Path) Verb(r *http.Request) string {
	switch r.Method {
	case http.MethodPost:
		return "create"
	case http.MethodPut:
		return "update"
	case http.MethodPatch:
		return "patch"
	case http.MethodDelete:
		if p.Name == "" {
			return "deletecollection"
		}
		return "delete"
	case http.MethodGet, http.MethodHead:
		if p.Subresource == "" && (p.watch || asksToWatch(r.URL)) {
			return "watch"
		}
		if p.Name == "" {
			return "list"
		}
		return "get"
	}
	return strings.ToLower(r.Method)
}

// asksToWatch is called by every filter, so it parses only a query that may contain the word,
// plain or escaped.
func asksToWatch(u *url.URL) bool {
	if !strings.Contains(u.RawQuery, "watch") && !strings.Contains(u.RawQuery, "%") {
		return false
	}
	watch := u.Query().Get("watch")
	return watch != "" && !strings.EqualFold(watch, "false") && watch != "0"
}

// Streams reports whether a request is long-running, such as a watch or an exec session.
func (p *Path) Streams(r *http.Request) bool {
	switch p.Subresource {
	case "log", "exec", "attach", "portforward", "proxy":
		return true
	}
	return p.Verb(r) == "watch"
}
