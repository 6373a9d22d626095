package encryption

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/codec"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/apiserver/storage"
	"github.com/xebec-io/xebec/apiserver/storage/storagetest"
)

const (
	keyA = "YWFhYWFhYWFhYWFhYWFhYWFhYWFhYWFhYWFhYWFhYWE="
	keyB = "YmJiYmJiYmJiYmJiYmJiYmJiYmJiYmJiYmJiYmJiYmI="
)

// config is an EncryptionConfiguration for some kinds.
func config(resources string, providers ...string) string {
	return fmt.Sprintf("apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources:\n- resources: [%s]\n  providers: [%s]\n",
		resources, strings.Join(providers, ", "))
}

func keyed(provider, name, secret string) string {
	return fmt.Sprintf("{%s: {keys: [{name: %s, secret: %s}]}}", provider, name, secret)
}

const inTheClear = "{identity: {}}"

func open(t *testing.T, store storage.KV, text string) *Transformer {
	t.Helper()
	file := filepath.Join(t.TempDir(), "encryption.yaml")
	write(t, file, text)
	return follow(t, store, file)
}

func follow(t *testing.T, store storage.KV, file string) *Transformer {
	t.Helper()
	v, err := New(Config{KV: store, File: file, Resources: registry.All(registry.Options{}), Logger: slog.New(slog.DiscardHandler), Metrics: prometheus.NewRegistry()})
	if err != nil {
		t.Fatal(err)
	}
	return v
}

func write(t *testing.T, file, text string) {
	t.Helper()
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func put(t *testing.T, store storage.KV, key, value string) {
	t.Helper()
	if _, err := store.Txn(t.Context(), &kv.TxnRequest{Then: []kv.Op{{Put: &kv.PutRequest{Key: []byte(key), Value: []byte(value)}}}}); err != nil {
		t.Fatal(err)
	}
}

func get(t *testing.T, store storage.KV, key string) string {
	t.Helper()
	resp, err := store.Range(t.Context(), &kv.RangeRequest{Span: kv.Span{Key: []byte(key)}})
	if err != nil || len(resp.KVs) != 1 {
		t.Fatalf("get %s: %+v, %v", key, resp, err)
	}
	return string(resp.KVs[0].Value)
}

const secret, pod = "/registry/secrets/default/s", "/registry/pods/default/p"

// Secrets are encrypted in the store, and plaintext for the Transformer's callers through every
// method. Other values are unchanged.
func TestVaultIsTransparent(t *testing.T) {
	for _, provider := range []string{keyed("secretbox", "k", keyA), keyed("aesgcm", "k", keyA), keyed("aescbc", "k", keyA)} {
		store := storagetest.New(t)
		v := open(t, store, config("secrets", provider, inTheClear))
		put(t, store, secret, "old") // from before there was a key

		watch, err := v.Watch(t.Context(), kv.WatchRequest{Span: kv.Prefix([]byte("/registry/")), PrevKV: true})
		if err != nil {
			t.Fatal(err)
		}
		defer watch.Close()
		if got := get(t, v, secret); got != "old" {
			t.Errorf("%s: what was stored in the clear reads %q", provider, got)
		}
		put(t, v, secret, "new")
		put(t, v, pod, "pod")
		if stored := get(t, store, secret); !strings.HasPrefix(stored, "k8s:enc:") || strings.Contains(stored, "new") {
			t.Errorf("%s: stored is %q", provider, stored)
		}
		if get(t, v, secret) != "new" || get(t, store, pod) != "pod" || get(t, v, pod) != "pod" {
			t.Errorf("%s: values do not come back", provider)
		}
		span := kv.Span{Key: []byte(secret)}
		resp, err := v.Txn(t.Context(), &kv.TxnRequest{Then: []kv.Op{
			{Range: &kv.RangeRequest{Span: span}},
			{Txn: &kv.TxnRequest{Then: []kv.Op{{Put: &kv.PutRequest{Key: span.Key, Value: []byte("newer"), PrevKV: true}}}}},
		}})
		if err != nil {
			t.Fatal(err)
		}
		if got := string(resp.Responses[0].Range.KVs[0].Value) + " " + string(resp.Responses[1].Txn.Responses[0].Put.PrevKV.Value); got != "new new" {
			t.Errorf("%s: a transaction returns %q", provider, got)
		}
		if resp, err = v.Txn(t.Context(), &kv.TxnRequest{Then: []kv.Op{{Delete: &kv.DeleteRequest{Span: span, PrevKV: true}}}}); err != nil {
			t.Fatal(err)
		}
		if got := resp.Responses[0].Delete.PrevKVs[0].Value; string(got) != "newer" {
			t.Errorf("%s: a deletion returns %q", provider, got)
		}
		var seen []string
		for len(seen) < 4 {
			resp, err := watch.Next(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			for _, e := range resp.Events {
				before := "-"
				if e.PrevKV != nil {
					before = string(e.PrevKV.Value)
				}
				seen = append(seen, before+">"+string(e.KV.Value))
			}
		}
		if got := strings.Join(seen, " "); got != "old>new ->pod new>newer newer>" {
			t.Errorf("%s: watched %q", provider, got)
		}
	}
}

// A value that was copied to another key in the store cannot be decrypted there.
func TestValuesAreBoundToTheirPlace(t *testing.T) {
	store := storagetest.New(t)
	v := open(t, store, config("secrets", keyed("aesgcm", "k", keyA)))
	put(t, v, secret, "s")
	put(t, store, secret+"2", get(t, store, secret))
	if got := get(t, v, secret+"2"); !strings.HasPrefix(got, codec.Encrypted) {
		t.Errorf("it reads %q", got)
	}
}

// A new key is added, then made primary, and then the old one is removed. Everything stays
// readable, and rewritten values use the newest key.
func TestRotation(t *testing.T) {
	store := storagetest.New(t)
	a, b := keyed("secretbox", "a", keyA), keyed("secretbox", "b", keyB)
	v := open(t, store, config("secrets", a, inTheClear))
	put(t, v, secret, "s")
	for _, step := range []struct {
		providers []string
		outdated  bool
	}{{[]string{a, b}, false}, {[]string{b, a}, true}} {
		write(t, v.File, config("secrets", step.providers...))
		if err := v.Reload(); err != nil {
			t.Fatal(err)
		}
		if got := get(t, v, secret); got != "s" {
			t.Errorf("with %v it reads %q", step.providers, got)
		}
		if outdated, err := v.Outdated(t.Context(), secret); outdated != step.outdated || err != nil {
			t.Errorf("with %v it is outdated: %v, %v", step.providers, outdated, err)
		}
	}
	put(t, v, secret, "s")
	write(t, v.File, config("secrets", b))
	if err := v.Reload(); err != nil || get(t, v, secret) != "s" {
		t.Errorf("with the new key alone: %v", err)
	}
	if outdated, err := v.Outdated(t.Context(), pod); outdated || err != nil {
		t.Errorf("a pod is outdated: %v, %v", outdated, err)
	}

	write(t, v.File, "kind: nonsense")
	if err := v.Reload(); err == nil || get(t, v, secret) != "s" {
		t.Errorf("a broken file: error %v", err)
	}
}

// An undecryptable value affects no others. It is readable again when its key is added, and
// watchers then relist.
func TestMissingKey(t *testing.T) {
	store := storagetest.New(t)
	a, b := keyed("secretbox", "a", keyA), keyed("secretbox", "b", keyB)
	put(t, open(t, store, config("secrets", b)), secret, "s")
	v := open(t, store, config("secrets", a))
	put(t, v, secret+"2", "fine")
	resp, err := v.Range(t.Context(), &kv.RangeRequest{Span: kv.Prefix([]byte("/registry/secrets/"))})
	if err != nil || len(resp.KVs) != 2 || string(resp.KVs[1].Value) != "fine" {
		t.Fatalf("%+v, %v", resp, err)
	}
	if _, err := codec.Load(&registry.Resource{}, resp.KVs[0].Value); err == nil || !strings.Contains(err.Error(), "encrypted") {
		t.Errorf("the error is %v", err)
	}
	watch, err := v.Watch(t.Context(), kv.WatchRequest{Span: kv.Prefix(nil)})
	if err != nil {
		t.Fatal(err)
	}
	defer watch.Close()
	write(t, v.File, config("secrets", a, b))
	if err := v.Reload(); err != nil || get(t, v, secret) != "s" {
		t.Errorf("with the key: %v", err)
	}
	put(t, v, pod, "p")
	if _, err := watch.Next(t.Context()); !errors.Is(err, kv.ErrCompacted) {
		t.Errorf("the watch goes on: %v", err)
	}
}

// Values that other servers encrypted become readable once this server has a rule for their
// resource.
func TestMissingRule(t *testing.T) {
	store := storagetest.New(t)
	key := keyed("secretbox", "k", keyA)
	put(t, open(t, store, config("secrets", key)), secret, "s")
	for name, v := range map[string]*Transformer{
		"no file": follow(t, store, filepath.Join(t.TempDir(), "encryption.yaml")),
		"no rule": open(t, store, config("configmaps", key)),
	} {
		if got := get(t, v, secret); !strings.HasPrefix(got, codec.Encrypted) {
			t.Errorf("%s: it reads %q", name, got)
		}
		watch, err := v.Watch(t.Context(), kv.WatchRequest{Span: kv.Prefix(nil)})
		if err != nil {
			t.Fatal(err)
		}
		defer watch.Close()
		write(t, v.File, config("secrets", key))
		if err := v.Reload(); err != nil || get(t, v, secret) != "s" {
			t.Errorf("%s: with the rule: %v", name, err)
		}
		put(t, v, pod, "p")
		if _, err := watch.Next(t.Context()); !errors.Is(err, kv.ErrCompacted) {
			t.Errorf("%s: the watch goes on: %v", name, err)
		}
	}
}

// A configuration file that appears late is used immediately. Deleting the file removes no keys.
func TestFileComesAndGoes(t *testing.T) {
	store := storagetest.New(t)
	v := follow(t, store, filepath.Join(t.TempDir(), "encryption.yaml"))
	put(t, v, secret, "s")
	if err := v.Reload(); err != nil || get(t, store, secret) != "s" || get(t, v, secret) != "s" {
		t.Errorf("without a file: %v", err)
	}
	write(t, v.File, config("secrets", keyed("secretbox", "k", keyA), inTheClear))
	if err := v.Reload(); err != nil || get(t, v, secret) != "s" {
		t.Errorf("with the file: %v", err)
	}
	put(t, v, secret, "s")
	if stored := get(t, store, secret); !strings.HasPrefix(stored, codec.Encrypted) {
		t.Errorf("stored is %q", stored)
	}
	if err := os.Remove(v.File); err != nil {
		t.Fatal(err)
	}
	if err := v.Reload(); err == nil || get(t, v, secret) != "s" {
		t.Errorf("without the file again: error %v", err)
	}
}

func TestKinds(t *testing.T) {
	v := open(t, storagetest.New(t), config("'*.apps', services, endpoints, events, cheeses.example.com", keyed("secretbox", "k", keyA)))
	for key, want := range map[string]bool{
		"/registry/deployments/default/d":         true,
		"/registry/services/specs/default/s":      true,
		"/registry/services/endpoints/default/s":  true,
		"/registry/events/default/e":              true,
		"/registry/example.com/cheeses/default/c": true,
		"/registry/example.com/hams/default/h":    false,
		"/registry/secrets/default/s":             false,
		"/registry/ranges/serviceips":             false,
		"compact_rev_key":                         false,
	} {
		if got := v.rules.Load().find([]byte(key)) != nil; got != want {
			t.Errorf("%s is encrypted: %v", key, got)
		}
	}
}

func TestMisspeltResource(t *testing.T) {
	v := open(t, storagetest.New(t), config("secret, configmaps, widgets.example.com", keyed("secretbox", "k", keyA)))
	if got := fmt.Sprint(v.rules.Load().misspelt); got != "[secret]" {
		t.Errorf("got %s", got)
	}
}

func TestConfigurationErrors(t *testing.T) {
	for text, want := range map[string]string{
		"":                "kind: EncryptionConfiguration",
		config("secrets"): "resources[0].providers: Required value",
		config("secrets", "{identity: {}, x: 1}"):                                                   `line 5: unknown key "x"`,
		config("secrets", keyed("secretbox", "k", "YQ==")):                                          "resources[0].providers[0].secretbox.keys[0].secret: Invalid value",
		config("secrets", "{kms: {name: k, endpoint: 'unix:///k', apiVersion: v1}}"):                "only apiVersion v2",
		config("'*.*'", inTheClear) + "- resources: [secrets]\n  providers: [" + inTheClear + "]\n": "masked",
	} {
		_, err := newRules([]byte(text), nil, &kmsPlugins{})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s\ngives %v, want %q", text, err, want)
		}
	}
}

func FuzzOpen(f *testing.F) {
	rules, err := newRules([]byte(config("secrets", keyed("secretbox", "k", keyA), keyed("aesgcm", "k", keyA), keyed("aescbc", "k", keyA), inTheClear)), registry.All(registry.Options{}), &kmsPlugins{})
	if err != nil {
		f.Fatal(err)
	}
	where := []byte(secret)
	ciphers := rules.find(where)
	for i := range ciphers {
		sealed, err := ciphers[i:].seal(where, []byte("value"))
		if err != nil {
			f.Fatal(err)
		}
		f.Add(sealed)
	}
	f.Fuzz(func(t *testing.T, stored []byte) {
		before := bytes.Clone(stored)
		value, _, err := ciphers.open(where, stored)
		if !bytes.Equal(before, stored) {
			t.Error("the stored bytes were changed")
		}
		if err == nil && !bytes.HasPrefix(stored, []byte(codec.Encrypted)) && !bytes.Equal(value, stored) {
			t.Errorf("a plain value became %q", value)
		}
	})
}

func FuzzEnvelope(f *testing.F) {
	e := envelope{data: []byte("d"), keyID: "k", source: []byte("s"), annotations: map[string][]byte{"a.example.com": []byte("v")}, sourceType: 1}
	f.Add(e.append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		e, err := parseEnvelope(b)
		if err != nil {
			return
		}
		again, err := parseEnvelope(e.append(nil))
		if err != nil || again.id() != e.id() || !bytes.Equal(again.data, e.data) {
			t.Errorf("%+v became %+v, %v", e, again, err)
		}
	})
}

// For a resource that is not encrypted, the only cost is one check of its name.
func BenchmarkOtherKinds(b *testing.B) {
	rules, err := newRules([]byte(config("secrets, configmaps", keyed("secretbox", "k", keyA), inTheClear)), registry.All(registry.Options{}), &kmsPlugins{})
	if err != nil {
		b.Fatal(err)
	}
	key := []byte("/registry/pods/default/web-7f8c9d5b6-x2x4k")
	b.ReportAllocs()
	for b.Loop() {
		if rules.find(key) != nil {
			b.Fatal("pods are encrypted")
		}
	}
}

func BenchmarkSecret(b *testing.B) {
	rules, err := newRules([]byte(config("secrets, configmaps", keyed("secretbox", "k", keyA), inTheClear)), registry.All(registry.Options{}), &kmsPlugins{})
	if err != nil {
		b.Fatal(err)
	}
	where, value := []byte(secret), bytes.Repeat([]byte("x"), 1500)
	ciphers := rules.find(where)
	b.ReportAllocs()
	for b.Loop() {
		sealed, err := ciphers.seal(where, value)
		if err != nil {
			b.Fatal(err)
		}
		if _, _, err = ciphers.open(where, sealed); err != nil {
			b.Fatal(err)
		}
	}
}
