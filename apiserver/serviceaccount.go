package apiserver

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/internal/kube/token"
)

// Alive reports whether the objects that a service account token is bound to still exist.
func (s *Server) Alive(ctx context.Context, b token.Binding) bool {
	alive := func() bool {
		return s.exists("serviceaccounts", b.Namespace, &b.ServiceAccount) && s.exists("pods", b.Namespace, b.Pod) &&
			s.exists("secrets", b.Namespace, b.Secret) && (b.Pod != nil || s.exists("nodes", "", b.Node))
	}
	if alive() {
		return true
	}
	// Another master may have just created them.
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	return s.cache.Sync(ctx) == nil && alive()
}

// exists reports whether the referenced object exists; it is true for a nil ref. An object that is
// past its deletion timestamp and held only by a finalizer counts as deleted.
func (s *Server) exists(resource, namespace string, ref *token.Reference) bool {
	if ref == nil {
		return true
	}
	obj := s.cached(resource, namespace, ref.Name)
	if obj == nil || string(obj.GetUID()) != ref.UID {
		return false
	}
	end := obj.GetDeletionTimestamp()
	return end == nil || time.Since(end.Time) < token.Leeway
}

// cached returns an object of the core group from the cache, or nil. It must not be modified.
func (s *Server) cached(resource, namespace, name string) registry.Object {
	kind := s.cache.Kind(s.table.View().Named(schema.GroupResource{Resource: resource}))
	found := kind.Get(kind.Key(namespace, name))
	if found == nil {
		return nil
	}
	obj, err := found.Decoded()
	if err != nil {
		return nil
	}
	return obj
}

// addIssuer serves the OpenID Connect discovery document and the JWKS, with which other systems
// verify service account tokens without a TokenReview.
func (s *Server) addIssuer(mux *http.ServeMux) {
	const keysPath = "/openid/v1/jwks"
	issuer, keysURL := s.config.Tokens, s.config.KeysURL
	if keysURL == "" && s.config.Address.IsValid() {
		keysURL = "https://" + s.config.Address.String() + keysPath
	} else if keysURL == "" {
		keysURL = strings.TrimSuffix(issuer.URL(), "/") + keysPath
	}
	serve := func(path, media string, document func() any) {
		handle := func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", media)
			w.Header().Set("Cache-Control", "public, max-age=3600")
			json.NewEncoder(w).Encode(document())
		}
		mux.HandleFunc("GET "+path, handle)
		mux.HandleFunc("GET "+path+"/{$}", handle)
	}
	serve(keysPath, "application/jwk-set+json", func() any { return issuer.Keys() })
	serve("/.well-known/openid-configuration", "application/json", func() any {
		var algorithms []string
		for _, key := range issuer.Keys().Keys {
			algorithms = append(algorithms, key.Algorithm)
		}
		slices.Sort(algorithms)
		return map[string]any{
			"issuer": issuer.URL(), "jwks_uri": keysURL, "id_token_signing_alg_values_supported": slices.Compact(algorithms),
			"response_types_supported": []string{"id_token"}, "subject_types_supported": []string{"public"},
		}
	})
}
