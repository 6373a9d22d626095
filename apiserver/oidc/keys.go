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
	// pause is how long a provider is left alone after it was asked for its keys: anybody can send tokens that name unknown ones.
	pause       = 10 * time.Second
	fetchTime   = 30 * time.Second
	maxDocument = 1 << 20
)

// keys are the public keys of a provider. They are fetched when a token needs one that is not known: providers change them now and then.
type keys struct {
	issuer, discovery string
	client            *http.Client
	now               func() time.Time

	known atomic.Pointer[map[string]any] // by their ID
	turn  chan struct{}                  // has room for the one who fetches, and so guards the rest
	last  time.Time
	err   error
}

func newKeys(issuer, discovery string, client *http.Client, now func() time.Time) *keys {
	if discovery == "" {
		discovery = strings.TrimSuffix(issuer, "/") + "/.well-known/openid-configuration"
	}
	k := &keys{issuer: issuer, discovery: discovery, client: client, now: now, turn: make(chan struct{}, 1)}
	k.known.Store(&map[string]any{})
	return k
}

// get returns a key. A provider with one key need not give it an ID.
func (k *keys) get(ctx context.Context, id string) (any, error) {
	if key := k.find(id); key != nil {
		return key, nil
	}
	select {
	case k.turn <- struct{}{}:
		defer func() { <-k.turn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if key := k.find(id); key != nil { // somebody else has fetched it
		return key, nil
	}
	if k.now().Sub(k.last) >= pause {
		found, err := k.fetch(ctx)
		k.last, k.err = k.now(), err
		if err == nil {
			k.known.Store(&found)
		}
	}
	if k.err != nil {
		return nil, fmt.Errorf("fetch the keys of %s: %w", k.issuer, k.err)
	}
	if key := k.find(id); key != nil {
		return key, nil
	}
	return nil, fmt.Errorf("%s has no key %q", k.issuer, id)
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
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), fetchTime) // others wait for the keys too: who goes away must not keep them from getting any
	defer cancel()
	var about struct {
		Issuer string `json:"issuer"`
		Keys   string `json:"jwks_uri"`
	}
	if err := k.read(ctx, k.discovery, &about); err != nil {
		return nil, err
	}
	if about.Issuer != k.issuer {
		return nil, fmt.Errorf("%s says that its issuer is %q", k.discovery, about.Issuer)
	}
	if about.Keys == "" {
		return nil, fmt.Errorf("%s does not say where the keys are", k.discovery)
	}
	var set struct {
		Keys []json.RawMessage `json:"keys"` // one that cannot be read does not spoil the others
	}
	if err := k.read(ctx, about.Keys, &set); err != nil {
		return nil, err
	}
	found := map[string]any{}
	for _, text := range set.Keys {
		var key jose.JSONWebKey
		if key.UnmarshalJSON(text) == nil && signs(&key) {
			found[key.KeyID] = key.Key
		}
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("%s has no key for signatures", about.Keys)
	}
	return found, nil
}

func (k *keys) read(ctx context.Context, url string, into any) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	answer, err := k.client.Do(r)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(io.LimitReader(answer.Body, maxDocument+1))
	switch {
	case err != nil:
		return fmt.Errorf("read %s: %w", url, err)
	case answer.StatusCode != http.StatusOK:
		return fmt.Errorf("read %s: %s", url, answer.Status)
	case len(text) > maxDocument:
		return fmt.Errorf("read %s: it has more than %d bytes", url, maxDocument)
	}
	if err := json.Unmarshal(text, into); err != nil {
		return fmt.Errorf("read %s: %w", url, err)
	}
	return nil
}

// signs reports whether a key is one for the signatures that are accepted.
func signs(k *jose.JSONWebKey) bool {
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
