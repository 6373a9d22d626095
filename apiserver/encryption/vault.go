// Package encryption implements encryption at rest. It protects secrets from an attacker who has
// only the store's disk or a backup.
//
// A [Vault] is the value transformer between the API server and its store: a storage.KV that
// encrypts on write and decrypts on read, for the resources named in an EncryptionConfiguration.
// Values of other resources pass through unchanged. The stored format is that of Kubernetes
// (k8s:enc:secretbox:v1:KEY:...), so Xebec and a kube-apiserver with the same configuration can
// read each other's data.
//
// The configuration file is reloaded when it changes. A value encrypted with an old key stays
// readable while that key is in the file, and is re-encrypted by the next update, even a no-op one
// (Outdated).
package encryption

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/codec"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/apiserver/storage"
	"github.com/xebec-io/xebec/internal/wait"
)

// Config is what a Vault needs.
type Config struct {
	KV        storage.KV
	File      string // an EncryptionConfiguration
	Resources []*registry.Resource
	Logger    *slog.Logger
	Metrics   prometheus.Registerer
}

// Vault is a storage.KV whose users see plain values. All methods may be called from any goroutine.
type Vault struct {
	Config
	metrics *metrics

	rules atomic.Pointer[rules]
	kms   services

	mu         sync.Mutex             // guards unreadable
	unreadable map[string]kv.KeyValue // what could not be decrypted, by key, up to a bound
	fresh      atomic.Int64           // counted up when such a value has become readable: whoever follows the store has to begin anew
}

// maxUnreadable bounds the values that are tried again.
const maxUnreadable = 100

var _ storage.KV = (*Vault)(nil)

// New reads the file and returns a Vault. Run keeps up with the file. Until there is one, everything is stored in the clear.
func New(c Config) (*Vault, error) {
	v := &Vault{Config: c, metrics: newMetrics(c.Metrics), unreadable: map[string]kv.KeyValue{}}
	text, err := os.ReadFile(c.File)
	if errors.Is(err, fs.ErrNotExist) {
		v.rules.Store(&rules{})
		v.Logger.Warn("secrets are stored in the clear until there is an encryption configuration", "file", c.File)
		return v, nil
	}
	if err != nil {
		return nil, err
	}
	r, err := v.parse(text)
	if err != nil {
		return nil, err
	}
	v.use(r)
	return v, nil
}

func (v *Vault) parse(text []byte) (*rules, error) {
	r, err := newRules(text, v.Resources, &v.kms)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", v.File, err)
	}
	return r, nil
}

func (v *Vault) use(r *rules) {
	v.rules.Store(r)
	v.metrics.config(r.hash)
	v.Logger.Info("encryption at rest", "file", v.File, "hash", r.hash, "kinds", r.String())
	if len(r.misspelt) > 0 {
		v.Logger.Warn("encryption: these resources do not exist, so their rules encrypt nothing; write the plural and the group, as in secrets or deployments.apps",
			"file", v.File, "resources", r.misspelt)
	}
}

// lookEvery is how often the file is compared with what is in use.
const lookEvery = 10 * time.Second

// Run follows changes of the file and the key management services until ctx ends.
func (v *Vault) Run(ctx context.Context) error {
	defer v.kms.close()
	for wait.For(ctx, lookEvery) {
		if err := v.Reload(); err != nil {
			v.Logger.Error("the new encryption configuration is not used, the old one stays", "err", err)
		}
		for name, err := range v.kms.refresh(ctx) {
			v.Logger.Error("a key management service fails", "name", name, "err", err)
		}
		v.retry()
	}
	return nil
}

// Reload uses the file as it is now. If it is not valid, or is gone, everything stays as it was.
func (v *Vault) Reload() error {
	text, err := os.ReadFile(v.File)
	now := v.rules.Load().hash
	if err == nil && hash(text) == now || errors.Is(err, fs.ErrNotExist) && now == "" {
		return nil
	}
	var r *rules
	if err == nil {
		r, err = v.parse(text)
	}
	v.metrics.reloaded(err)
	if err != nil {
		return err
	}
	v.use(r)
	v.retry()
	return nil
}

// retry looks whether something has become readable that was not: a key has come, or a key management service is back.
func (v *Vault) retry() {
	v.mu.Lock()
	defer v.mu.Unlock()
	rules := v.rules.Load()
	for _, pair := range v.unreadable {
		if _, _, err := rules.find(pair.Key).open(pair.Key, pair.Value); err == nil {
			clear(v.unreadable)
			v.fresh.Add(1)
			return
		}
	}
}

func hash(text []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(text)) }

// Outdated reports whether a key's value is stored otherwise than it would be now: in the clear, or under an old key.
func (v *Vault) Outdated(ctx context.Context, key string) (bool, error) {
	where := []byte(key)
	ciphers := v.rules.Load().find(where)
	if ciphers == nil {
		return false, nil
	}
	resp, err := v.KV.Range(ctx, &kv.RangeRequest{Span: kv.Span{Key: where}})
	if err != nil || len(resp.KVs) == 0 {
		return false, err
	}
	_, first, err := ciphers.open(where, resp.KVs[0].Value)
	return err == nil && !first, nil
}

// Range implements storage.KV.
func (v *Vault) Range(ctx context.Context, r *kv.RangeRequest) (*kv.RangeResponse, error) {
	resp, err := v.KV.Range(ctx, r)
	if err != nil || r.KeysOnly {
		return resp, err
	}
	return v.openRange(resp), nil
}

// Txn implements storage.KV.
func (v *Vault) Txn(ctx context.Context, r *kv.TxnRequest) (*kv.TxnResponse, error) {
	sealed, err := v.sealTxn(r)
	if err != nil {
		return nil, err
	}
	resp, err := v.KV.Txn(ctx, sealed)
	if err != nil {
		return resp, err
	}
	return v.openTxn(resp), nil
}

// Compact implements storage.KV.
func (v *Vault) Compact(ctx context.Context, r kv.Revision) error { return v.KV.Compact(ctx, r) }

// Watch implements storage.KV.
func (v *Vault) Watch(ctx context.Context, r kv.WatchRequest) (storage.Watch, error) {
	fresh := v.fresh.Load()
	w, err := v.KV.Watch(ctx, r)
	if err != nil {
		return nil, err
	}
	return &watch{Watch: w, vault: v, fresh: fresh}, nil
}

type watch struct {
	storage.Watch
	vault *Vault
	fresh int64
}

// Next implements storage.Watch. Once values have become readable that were not, the watch ends as one does that has missed something.
func (w *watch) Next(ctx context.Context) (kv.WatchResponse, error) {
	resp, err := w.Watch.Next(ctx)
	if err == nil && w.vault.fresh.Load() != w.fresh {
		return kv.WatchResponse{}, kv.ErrCompacted
	}
	own := false // the slice is the store's, who shares it with others
	for i := range resp.Events {
		now, changed := w.vault.open(resp.Events[i].KV)
		before, changedBefore := resp.Events[i].PrevKV, false
		if before != nil {
			var pair kv.KeyValue
			if pair, changedBefore = w.vault.open(*before); changedBefore {
				before = &pair
			}
		}
		if !changed && !changedBefore {
			continue
		}
		if !own {
			resp.Events, own = slices.Clone(resp.Events), true
		}
		resp.Events[i].KV, resp.Events[i].PrevKV = now, before
	}
	return resp, err
}

var encrypted = []byte(codec.Encrypted)

// open decrypts a value. What cannot be decrypted becomes a value that says why to whoever wants to decode it. Other objects are served, but a list
// that has this one fails, as in Kubernetes.
func (v *Vault) open(pair kv.KeyValue) (_ kv.KeyValue, changed bool) {
	if len(pair.Value) == 0 {
		return pair, false
	}
	ciphers := v.rules.Load().find(pair.Key)
	if ciphers == nil && !bytes.HasPrefix(pair.Value, encrypted) { // else its rule may be on the way
		return pair, false
	}
	plain, _, err := ciphers.open(pair.Key, pair.Value)
	v.metrics.transformed("from_storage", err)
	if err != nil {
		v.remember(pair, err)
		plain = codec.Unreadable(err)
	}
	pair.Value = plain
	return pair, true
}

func (v *Vault) remember(pair kv.KeyValue, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if len(v.unreadable) < maxUnreadable {
		v.unreadable[string(pair.Key)] = pair
		v.Logger.Error("a stored value cannot be decrypted", "key", string(pair.Key), "revision", pair.ModRevision, "err", err)
	}
}

// openAll returns the slice itself if nothing in it is encrypted.
func (v *Vault) openAll(pairs []kv.KeyValue) (_ []kv.KeyValue, changed bool) {
	own := false
	for i := range pairs {
		plain, changed := v.open(pairs[i])
		if !changed {
			continue
		}
		if !own {
			pairs, own = slices.Clone(pairs), true
		}
		pairs[i] = plain
	}
	return pairs, own
}

func (v *Vault) openRange(resp *kv.RangeResponse) *kv.RangeResponse {
	pairs, changed := v.openAll(resp.KVs)
	if !changed {
		return resp
	}
	plain := *resp
	plain.KVs = pairs
	return &plain
}

func (v *Vault) openTxn(resp *kv.TxnResponse) *kv.TxnResponse {
	own := false
	for i := range resp.Responses {
		plain, changed := v.openOp(resp.Responses[i])
		if !changed {
			continue
		}
		if !own {
			whole := *resp
			whole.Responses = slices.Clone(resp.Responses)
			resp, own = &whole, true
		}
		resp.Responses[i] = plain
	}
	return resp
}

func (v *Vault) openOp(r kv.OpResponse) (_ kv.OpResponse, changed bool) {
	switch {
	case r.Range != nil:
		before := r.Range
		r.Range = v.openRange(before)
		changed = r.Range != before
	case r.Put != nil && r.Put.PrevKV != nil:
		var pair kv.KeyValue
		pair, changed = v.open(*r.Put.PrevKV)
		r.Put = &kv.PutResponse{PrevKV: &pair}
	case r.Delete != nil:
		var pairs []kv.KeyValue
		pairs, changed = v.openAll(r.Delete.PrevKVs)
		r.Delete = &kv.DeleteResponse{Deleted: r.Delete.Deleted, PrevKVs: pairs}
	case r.Txn != nil:
		before := r.Txn
		r.Txn = v.openTxn(before)
		changed = r.Txn != before
	}
	return r, changed
}

var errCompare = errors.New("a value that is stored encrypted cannot be compared")

// sealTxn encrypts what a transaction writes. A request that writes nothing secret is returned as it is.
func (v *Vault) sealTxn(r *kv.TxnRequest) (*kv.TxnRequest, error) {
	rules := v.rules.Load()
	for i := range r.If {
		if r.If[i].Target == kv.CompareValue && rules.find(r.If[i].Key) != nil {
			return nil, errCompare
		}
	}
	then, changed, err := v.sealOps(rules, r.Then)
	if err != nil {
		return nil, err
	}
	otherwise, changedToo, err := v.sealOps(rules, r.Else)
	if err != nil || !changed && !changedToo {
		return r, err
	}
	return &kv.TxnRequest{If: r.If, Then: then, Else: otherwise}, nil
}

func (v *Vault) sealOps(rules *rules, ops []kv.Op) (_ []kv.Op, own bool, err error) {
	for i, op := range ops {
		switch {
		case op.Put != nil && !op.Put.IgnoreValue:
			ciphers := rules.find(op.Put.Key)
			if ciphers == nil {
				continue
			}
			put := *op.Put
			put.Value, err = ciphers.seal(put.Key, put.Value)
			v.metrics.transformed("to_storage", err)
			if err != nil {
				return nil, false, fmt.Errorf("encrypt %s: %w", put.Key, err)
			}
			op.Put = &put
		case op.Txn != nil:
			if op.Txn, err = v.sealTxn(op.Txn); err != nil {
				return nil, false, err
			}
		default:
			continue
		}
		if !own {
			ops, own = slices.Clone(ops), true
		}
		ops[i] = op
	}
	return ops, own, nil
}

// find returns how the values of a key's kind are encrypted; nil: not at all.
func (r *rules) find(key []byte) chain {
	rest, ok := bytes.CutPrefix(key, registryPrefix)
	if !ok {
		return nil
	}
	first := bytes.IndexByte(rest, '/')
	if first < 0 {
		return nil
	}
	if c, known := r.builtIn[string(rest[:first])]; known {
		return c
	}
	second := bytes.IndexByte(rest[first+1:], '/')
	if second < 0 {
		return nil
	}
	second += first + 1
	if c, known := r.builtIn[string(rest[:second])]; known {
		return c
	}
	return r.custom(rest[:first], rest[first+1:second])
}
