package encryption

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"time"

	apiserverv1 "k8s.io/apiserver/pkg/apis/apiserver/v1"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/internal/changelog"
	"github.com/xebec-io/xebec/internal/loglimit"
	"github.com/xebec-io/xebec/internal/wait"
)

// A key is replaced by AddKey, PromoteKey, Transformer.Rewrite and DropOldKeys, in this order. Every
// master must have loaded the result of one step before any begins the next.

type providers = []apiserverv1.ProviderConfiguration

// AddKey returns the configuration with a new key that only decrypts. It is of the same type as the
// key that it will replace.
func AddKey(text []byte, name string) ([]byte, error) {
	secret := make([]byte, 32)
	rand.Read(secret)
	keys := []apiserverv1.Key{{Name: name, Secret: base64.StdEncoding.EncodeToString(secret)}}
	return editProviders(text, func(list providers) providers {
		var added apiserverv1.ProviderConfiguration
		switch old := list[slices.IndexFunc(list, encrypts)]; {
		case old.AESGCM != nil:
			added.AESGCM = &apiserverv1.AESConfiguration{Keys: keys}
		case old.AESCBC != nil:
			added.AESCBC = &apiserverv1.AESConfiguration{Keys: keys}
		default:
			added.Secretbox = &apiserverv1.SecretboxConfiguration{Keys: keys}
		}
		return append(list, added)
	})
}

// PromoteKey makes the key of AddKey the one that encrypts.
func PromoteKey(text []byte) ([]byte, error) {
	return editProviders(text, func(list providers) providers { return slices.Concat(list[len(list)-1:], list[:len(list)-1]) })
}

// DropOldKeys removes all keys but the one that encrypts.
func DropOldKeys(text []byte) ([]byte, error) {
	return editProviders(text, func(list providers) providers {
		return slices.Concat(list[:1], slices.DeleteFunc(list[1:], encrypts))
	})
}

func encrypts(p apiserverv1.ProviderConfiguration) bool { return p.Identity == nil }

// editProviders changes the providers of each rule that has a key.
func editProviders(text []byte, edit func(providers) providers) ([]byte, error) {
	decoded, err := decode(text)
	if err != nil {
		return nil, err
	}
	var c apiserverv1.EncryptionConfiguration
	if err := apiserverv1.Convert_apiserver_EncryptionConfiguration_To_v1_EncryptionConfiguration(decoded, &c, nil); err != nil {
		return nil, err
	}
	c.APIVersion, c.Kind = apiserverv1.SchemeGroupVersion.String(), "EncryptionConfiguration"
	edited := false
	for i, rule := range c.Resources {
		if slices.ContainsFunc(rule.Providers, func(p apiserverv1.ProviderConfiguration) bool { return p.KMS != nil }) {
			return nil, errors.New("the configuration uses a KMS plugin: rotate the key in the KMS")
		}
		if slices.ContainsFunc(rule.Providers, encrypts) {
			c.Resources[i].Providers, edited = edit(rule.Providers), true
		}
	}
	if !edited {
		return nil, errors.New("the configuration has no key to replace")
	}
	return yaml.Marshal(c)
}

const rewritePage = 100

var historyPrefix = []byte(changelog.SegmentPrefix)

// Rewrite encrypts with the current key those of the next few values, starting at the key from,
// that have an older key or none. It returns how many it wrote, and where to continue: nil at the
// end. A nil from is the beginning.
func (t *Transformer) Rewrite(ctx context.Context, from []byte) (written int, next []byte, err error) {
	span := kv.Prefix(registryPrefix)
	inHistory := bytes.HasPrefix(from, historyPrefix)
	if inHistory {
		span = kv.Prefix(historyPrefix)
	}
	if from != nil {
		span.Key = from
	}
	page, err := t.KV.Range(ctx, &kv.RangeRequest{Span: span, Limit: rewritePage, KeysOnly: true})
	if err != nil {
		return 0, from, err
	}
	for _, pair := range page.KVs {
		wrote, err := t.rewrite(ctx, pair.Key)
		if err != nil {
			return written, pair.Key, fmt.Errorf("rewrite %s: %w", pair.Key, err)
		}
		if wrote {
			written++
		}
	}
	if !page.More && inHistory {
		return written, nil, nil
	} else if !page.More {
		return written, historyPrefix, nil
	}
	return written, append(slices.Clone(page.KVs[len(page.KVs)-1].Key), 0), nil
}

// rewrite leaves a value alone that no key can read, since dropping a key does not make that worse.
// It also leaves one that has changed meanwhile: its writer has used the current key.
func (t *Transformer) rewrite(ctx context.Context, key []byte) (bool, error) {
	ciphers := t.rules.Load().find(key)
	if ciphers == nil {
		return false, nil
	}
	found, err := t.KV.Range(ctx, &kv.RangeRequest{Span: kv.Span{Key: key}, Uncached: true})
	if err != nil || len(found.KVs) == 0 {
		return false, err
	}
	pair := found.KVs[0]
	value, current, err := ciphers.open(pair.Key, pair.Value)
	if err != nil || current {
		return false, nil
	}
	response, err := t.Txn(ctx, &kv.TxnRequest{
		If:   []kv.Compare{{Span: kv.Span{Key: pair.Key}, Target: kv.CompareMod, Number: int64(pair.ModRevision)}},
		Then: []kv.Op{{Put: &kv.PutRequest{Key: pair.Key, Value: value, Lease: pair.Lease}}},
	})
	return err == nil && response.Succeeded, err
}

// keepHistoryCurrent re-encrypts the change history, which no update of an object does. It does so
// when the configuration has changed, and hourly for keys that change in a KMS.
func (t *Transformer) keepHistoryCurrent(ctx context.Context) {
	warnings := loglimit.New(t.Logger)
	var done *rules
	var last time.Time
	for wait.For(ctx, reloadInterval) {
		current := t.rules.Load()
		if current == done && time.Since(last) < time.Hour {
			continue
		}
		if written, err := t.rewriteHistory(ctx); err == nil {
			done, last = current, time.Now()
			if written > 0 {
				t.Logger.Info("encryption: change history re-encrypted", "hash", current.hash, "segments", written)
			}
		} else if ctx.Err() == nil {
			warnings.Warn("", "encryption: re-encrypting the change history failed, retrying", "err", err)
		}
	}
}

func (t *Transformer) rewriteHistory(ctx context.Context) (total int, err error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	for from, written := historyPrefix, 0; from != nil && err == nil; total += written {
		written, from, err = t.Rewrite(ctx, from)
	}
	return total, err
}
