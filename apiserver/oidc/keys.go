package oidc

import (
	"context"
	"crypto/ecdsa"
	"crypto/rsa"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"
)

const (
	// minFetchInterval rate-limits key fetches, because any client can send tokens with unknown key
	// IDs.
	minFetchInterval = 10 * time.Second
	fetchTimeout     = 30 * time.Second
	maxDocument      = 1 << 20
	// refreshInterval is how long a key stays valid after its provider has withdrawn or replaced it.
	refreshInterval = 5 * time.Minute
	// refreshTimeout is short, because the request that waits could be served with the known keys.
	refreshTimeout = 5 * time.Second
)

// keys caches the public keys (JWKS) of a provider. Providers rotate their keys, so they are
// fetched again when a token has an unknown key ID, and after refreshInterval.
type keys struct {
	issuer, discovery string
	client            *http.Client
	now               func() time.Time

	known atomic.Pointer[map[string]any] // by key ID
	// fetching is a semaphore that is held during a fetch. It guards the fields below.
	fetching chan struct{}
	last     time.Time
	err      error
}

func newKeys(issuer, discovery string, client *http.Client, now func() time.Time) *keys {
	if discovery == "" {
		discovery = strings.TrimSuffix(issuer, "/") + "/.well-known/openid-configuration"
	}
	k := &keys{issuer: issuer, discovery: discovery, client: client, now: now, fetching: make(chan struct{}, 1)}
	k.known.Store(&map[string]any{})
	return k
}

// get returns the key with an ID. A provider with a single key may omit the ID.
func (k *keys) get(ctx context.Context, id string) (any, error) {
	if k.find(id) != nil {
		k.refresh(ctx)
	}
	if key := k.find(id); key != nil {
		return key, nil
	}
	select {
	case k.fetching <- struct{}{}:
		defer func() { <-k.fetching }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if key := k.find(id); key != nil { // another request has just fetched it
		return key, nil
	}
	if k.now().Sub(k.last) >= minFetchInterval {
		k.update(ctx, fetchTimeout)
	}
	if k.err != nil {
		return nil, fmt.Errorf("fetch the keys of %s: %w", k.issuer, k.err)
	}
	if key := k.find(id); key != nil {
		return key, nil
	}
	return nil, fmt.Errorf("%s has no key %.100q", k.issuer, id)
}

// refresh updates keys that are older than refreshInterval. Only one request waits for that.
func (k *keys) refresh(ctx context.Context) {
	select {
	case k.fetching <- struct{}{}:
		defer func() { <-k.fetching }()
		if k.now().Sub(k.last) >= refreshInterval {
			k.update(ctx, refreshTimeout)
		}
	default:
	}
}

// update replaces the known keys, or keeps them if the provider fails. The caller holds fetching.
func (k *keys) update(ctx context.Context, timeout time.Duration) {
	// Other requests wait for this fetch too.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	defer cancel()
	found, err := k.fetch(ctx)
	k.last, k.err = k.now(), err
	if err == nil {
		k.known.Store(&found)
	}
}

func (k *keys) find(id string) any {
	known := *k.known.Load()
	if id == "" && len(known) == 1 {
		for _, key := range known {
			return key
		}
	}
	return known[id]
}

func (k *keys) fetch(ctx context.Context) (map[string]any, error) {
	var about struct {
		Issuer string `json:"issuer"`
		Keys   string `json:"jwks_uri"`
	}
	if err := k.read(ctx, k.discovery, &about); err != nil {
		return nil, err
	}
	if about.Issuer != k.issuer {
		return nil, fmt.Errorf("%s reports a different issuer, %q", k.discovery, about.Issuer)
	}
	if about.Keys == "" {
		return nil, fmt.Errorf("%s has no jwks_uri", k.discovery)
	}
	var set struct {
		// The keys are decoded one by one, so that an invalid key does not affect the others.
		Keys []json.RawMessage `json:"keys"`
	}
	if err := k.read(ctx, about.Keys, &set); err != nil {
		return nil, err
	}
	found := map[string]any{}
	for _, text := range set.Keys {
		var key jose.JSONWebKey
		if key.UnmarshalJSON(text) == nil && isSigningKey(&key) {
			found[key.KeyID] = key.Key
		}
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("%s has no supported signing key", about.Keys)
	}
	return found, nil
}

func (k *keys) read(ctx context.Context, url string, into any) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	response, err := k.client.Do(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(io.LimitReader(response.Body, maxDocument+1))
	switch {
	case err != nil:
		return fmt.Errorf("read %s: %w", url, err)
	case response.StatusCode != http.StatusOK:
		return fmt.Errorf("read %s: %s", url, response.Status)
	case len(text) > maxDocument:
		return fmt.Errorf("read %s: it has more than %d bytes", url, maxDocument)
	}
	if err := json.Unmarshal(text, into); err != nil {
		return fmt.Errorf("read %s: %w", url, err)
	}
	return nil
}

// isSigningKey reports whether a key can verify signatures of the supported algorithms.
func isSigningKey(k *jose.JSONWebKey) bool {
	if k.Use != "" && k.Use != "sig" {
		return false
	}
	switch key := k.Key.(type) {
	case *rsa.PublicKey:
		return key.N.BitLen() >= 2048
	case *ecdsa.PublicKey:
		return true
	}
	return false
}
