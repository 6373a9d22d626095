package rest

import (
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestParsePath(t *testing.T) {
	for _, tc := range []struct{ request, want string }{
		{"GET /api/v1/pods", "list v1 pods"},
		{"GET /api/v1/pods?watch=true", "watch v1 pods"},
		{"GET /api/v1/pods?w%61tch=1", "watch v1 pods"},
		{"GET /api/v1/pods?labelSelector=watch", "list v1 pods"},
		{"GET /api/v1/watch/pods", "watch v1 pods"},
		{"GET /api/v1/namespaces/n/pods/p", "get v1 n pods p"},
		{"GET /api/v1/namespaces/n/pods/p/log", "get v1 n pods p log"},
		{"PUT /api/v1/namespaces/n/status", "update v1 namespaces n status"},
		{"GET /api/v1/namespaces/n", "get v1 namespaces n"},
		{"POST /api/v1/namespaces", "create v1 namespaces"},
		{"DELETE /apis/apps/v1/namespaces/n/deployments", "deletecollection apps v1 n deployments"},
		{"PATCH /apis/apps/v1/namespaces/n/deployments/d/scale", "patch apps v1 n deployments d scale"},
		{"GET /apis/apps/v1", ""},
		{"GET /healthz", ""},
		{"GET /", ""},
	} {
		method, url, _ := strings.Cut(tc.request, " ")
		r := httptest.NewRequest(method, url, nil)
		got := ""
		if p, ok := ParsePath(r.URL.Path); ok {
			got = p.Verb(r)
			for _, s := range []string{p.Group, p.Version, p.Namespace, p.Resource, p.Name, p.Subresource} {
				if s != "" {
					got += " " + s
				}
			}
		}
		if got != tc.want {
			t.Errorf("%s is %q, want %q", tc.request, got, tc.want)
		}
	}
}

func TestNegotiate(t *testing.T) {
	for _, tc := range []struct{ accept, want string }{
		{"", "application/json"},
		{"*/*", "application/json"},
		{"text/html, */*;q=0.1", "application/json"},
		{"application/vnd.kubernetes.protobuf,application/json", "application/vnd.kubernetes.protobuf"},
		{"application/json;q=0.5,application/yaml", "application/yaml"},
		{"application/json;as=Table;v=v1;g=meta.k8s.io,application/json", "application/json Table v1"},
		{"application/vnd.kubernetes.protobuf;as=Table;v=v1;g=meta.k8s.io,application/json", "application/json"},
		{"application/json;as=Chair;v=v1;g=meta.k8s.io", "not acceptable"},
		{"application/cbor", "not acceptable"},
	} {
		got := "not acceptable"
		if m, err := negotiate(tc.accept, false, false); err == nil {
			if got = string(m.format); m.as != "" {
				got = fmt.Sprint(m.format, " ", m.as, " ", m.meta)
			}
		}
		if got != tc.want {
			t.Errorf("%q gets %s, want %s", tc.accept, got, tc.want)
		}
	}
}
