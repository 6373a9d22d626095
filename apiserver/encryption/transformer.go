// Package encryption implements encryption at rest. It protects secrets from an attacker who has
// only the store's disk or a backup.
//
// A [Transformer] sits between the API server and its store: it is a storage.KV that encrypts on
// write and decrypts on read, for the resources named in an EncryptionConfiguration. Values of
// other resources pass through unchanged. The stored format is that of Kubernetes
// (k8s:enc:secretbox:v1:KEY:...), so Xebec and a kube-apiserver with the same configuration can
// read each other's data.
//
// The configuration file is reloaded when it changes. A value encrypted with an old key stays
// readable while that key is in the file, and is re-encrypted by the next update, even a no-op one
// (Outdated). The change history is re-encrypted in the background.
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

// Config is what a Transformer needs.
type Config struct {
	KV        storage.KV
	File      string // an EncryptionConfiguration
	Resources []*registry.Resource
	Logger    *slog.Logger
	Metrics   prometheus.Registerer
}

// Transformer is a storage.KV that encrypts and decrypts values transparently. It is safe for
// concurrent use.
type Transformer struct {
	Config
	metrics *metrics

	rules atomic.Pointer[rules]
	kms   kmsPlugins

	reloading sync.Mutex // keeps an earlier reading of the file from replacing a later one

	mu         sync.Mutex             // guards unreadable
	unreadable map[string]kv.KeyValue // values that failed to decrypt, by key; bounded
	// generation is incremented when an unreadable value becomes decryptable. Watchers must then
	// relist.
	generation atomic.Int64
}

// maxUnreadable limits the number of undecryptable values that are retried.
const maxUnreadable = 100

var _ storage.KV = (*Transformer)(nil)

// New reads the configuration file and returns a Transformer. Run reloads the file. As long as the
// file does not exist, all values are stored unencrypted.
func New(c Config) (*Transformer, error) {
	v := &Transformer{Config: c, metrics: newMetrics(c.Metrics), unreadable: map[string]kv.KeyValue{}}
	text, err := os.ReadFile(c.File)
	if errors.Is(err, fs.ErrNotExist) {
		v.rules.Store(&rules{})
		v.Logger.Warn("encryption configuration not found, storing secrets unencrypted", "file", c.File)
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

func (t *Transformer) parse(text []byte) (*rules, error) {
	r, err := newRules(text, t.Resources, &t.kms)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", t.File, err)
	}
	return r, nil
}

func (t *Transformer) use(r *rules) {
	t.rules.Store(r)
	t.metrics.config(r.hash)
	t.Logger.Info("encryption configuration loaded", "file", t.File, "hash", r.hash, "resources", r.String())
	if len(r.misspelt) > 0 {
		t.Logger.Warn("encryption: these resources do not exist, so their rules encrypt nothing; write the plural and the group, as in secrets or deployments.apps",
			"file", t.File, "resources", r.misspelt)
	}
}

// reloadInterval is how often the file is checked for changes.
const reloadInterval = 10 * time.Second

// Run reloads the configuration file and polls the KMS plugins until ctx ends.
func (t *Transformer) Run(ctx context.Context) error {
	defer t.kms.close()
	var rewriter sync.WaitGroup
	defer rewriter.Wait()
	rewriter.Go(func() { t.keepHistoryCurrent(ctx) })
	for wait.For(ctx, reloadInterval) {
		if err := t.Reload(); err != nil {
			t.Logger.Error("encryption configuration failed to reload, keeping the previous one", "err", err)
		}
		for name, err := range t.kms.refresh(ctx) {
			t.Logger.Error("KMS plugin failed its status check", "name", name, "err", err)
		}
		t.retry()
	}
	return nil
}

// Reload applies the current content of the file. If the file is invalid or missing, the previous
// configuration stays in use.
func (t *Transformer) Reload() error {
	t.reloading.Lock()
	defer t.reloading.Unlock()
	text, err := os.ReadFile(t.File)
	now := t.rules.Load().hash
	if err == nil && hash(text) == now || errors.Is(err, fs.ErrNotExist) && now == "" {
		return nil
	}
	var r *rules
	if err == nil {
		r, err = t.parse(text)
	}
	t.metrics.reloaded(err)
	if err != nil {
		return err
	}
	t.use(r)
	t.retry()
	return nil
}

// retry checks whether an undecryptable value has become readable, because a key was added or a KMS
// plugin has recovered.
func (t *Transformer) retry() {
	t.mu.Lock()
	defer t.mu.Unlock()
	rules := t.rules.Load()
	for _, pair := range t.unreadable {
		if _, _, err := rules.find(pair.Key).open(pair.Key, pair.Value); err == nil {
			clear(t.unreadable)
			t.generation.Add(1)
			return
		}
	}
}

func hash(text []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(text)) }

// Outdated reports whether a key's value is stale and should be rewritten: it is unencrypted, or
// encrypted with an old key.
func (t *Transformer) Outdated(ctx context.Context, key string) (bool, error) {
	where := []byte(key)
	ciphers := t.rules.Load().find(where)
	if ciphers == nil {
		return false, nil
	}
	resp, err := t.KV.Range(ctx, &kv.RangeRequest{Span: kv.Span{Key: where}})
	if err != nil || len(resp.KVs) == 0 {
		return false, err
	}
	_, first, err := ciphers.open(where, resp.KVs[0].Value)
	return err == nil && !first, nil
}

// Range implements storage.KV.
func (t *Transformer) Range(ctx context.Context, r *kv.RangeRequest) (*kv.RangeResponse, error) {
	resp, err := t.KV.Range(ctx, r)
	if err != nil || r.KeysOnly {
		return resp, err
	}
	return t.openRange(resp), nil
}

// Txn implements storage.KV.
func (t *Transformer) Txn(ctx context.Context, r *kv.TxnRequest) (*kv.TxnResponse, error) {
	sealed, err := t.sealTxn(r)
	if err != nil {
		return nil, err
	}
	resp, err := t.KV.Txn(ctx, sealed)
	if err != nil {
		return resp, err
	}
	return t.openTxn(resp), nil
}

// Compact implements storage.KV.
func (t *Transformer) Compact(ctx context.Context, r kv.Revision) error { return t.KV.Compact(ctx, r) }

// Watch implements storage.KV.
func (t *Transformer) Watch(ctx context.Context, r kv.WatchRequest) (storage.Watch, error) {
	fresh := t.generation.Load()
	w, err := t.KV.Watch(ctx, r)
	if err != nil {
		return nil, err
	}
	return &watch{Watch: w, transformer: t, generation: fresh}, nil
}

type watch struct {
	storage.Watch
	transformer *Transformer
	generation  int64
}

// Next implements storage.Watch. When undecryptable values have become readable, it returns
// kv.ErrCompacted so that the watcher relists.
func (w *watch) Next(ctx context.Context) (kv.WatchResponse, error) {
	resp, err := w.Watch.Next(ctx)
	if err == nil && w.transformer.generation.Load() != w.generation {
		return kv.WatchResponse{}, kv.ErrCompacted
	}
	own := false // copy on write: the store shares the slice with other watchers
	for i := range resp.Events {
		now, changed := w.transformer.open(resp.Events[i].KV)
		before, changedBefore := resp.Events[i].PrevKV, false
		if before != nil {
			var pair kv.KeyValue
			if pair, changedBefore = w.transformer.open(*before); changedBefore {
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

// open decrypts a value. A value that cannot be decrypted is replaced with a placeholder that fails
// to decode, with the reason. Other objects are still served, but a list that includes this one
// fails, as in Kubernetes.
func (t *Transformer) open(pair kv.KeyValue) (_ kv.KeyValue, changed bool) {
	if len(pair.Value) == 0 {
		return pair, false
	}
	ciphers := t.rules.Load().find(pair.Key)
	if ciphers == nil && !bytes.HasPrefix(pair.Value, encrypted) {
		// An encrypted value's rule may not be loaded yet.
		return pair, false
	}
	plain, _, err := ciphers.open(pair.Key, pair.Value)
	t.metrics.transformed("from_storage", err)
	if err != nil {
		t.remember(pair, err)
		plain = codec.Unreadable(err)
	}
	pair.Value = plain
	return pair, true
}

func (t *Transformer) remember(pair kv.KeyValue, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.unreadable) < maxUnreadable {
		t.unreadable[string(pair.Key)] = pair
		t.Logger.Error("encryption at rest failed to decrypt a stored value", "key", string(pair.Key), "revision", pair.ModRevision, "err", err)
	}
}

// openAll decrypts values. It returns the same slice if none is encrypted.
func (t *Transformer) openAll(pairs []kv.KeyValue) (_ []kv.KeyValue, changed bool) {
	own := false
	for i := range pairs {
		plain, changed := t.open(pairs[i])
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

func (t *Transformer) openRange(resp *kv.RangeResponse) *kv.RangeResponse {
	pairs, changed := t.openAll(resp.KVs)
	if !changed {
		return resp
	}
	plain := *resp
	plain.KVs = pairs
	return &plain
}

func (t *Transformer) openTxn(resp *kv.TxnResponse) *kv.TxnResponse {
	own := false
	for i := range resp.Responses {
		plain, changed := t.openOp(resp.Responses[i])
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

func (t *Transformer) openOp(r kv.OpResponse) (_ kv.OpResponse, changed bool) {
	switch {
	case r.Range != nil:
		before := r.Range
		r.Range = t.openRange(before)
		changed = r.Range != before
	case r.Put != nil && r.Put.PrevKV != nil:
		var pair kv.KeyValue
		pair, changed = t.open(*r.Put.PrevKV)
		r.Put = &kv.PutResponse{PrevKV: &pair}
	case r.Delete != nil:
		var pairs []kv.KeyValue
		pairs, changed = t.openAll(r.Delete.PrevKVs)
		r.Delete = &kv.DeleteResponse{Deleted: r.Delete.Deleted, PrevKVs: pairs}
	case r.Txn != nil:
		before := r.Txn
		r.Txn = t.openTxn(before)
		changed = r.Txn != before
	}
	return r, changed
}

var errCompare = errors.New("a transaction cannot compare an encrypted value")

// sealTxn encrypts the values that a transaction writes. It returns r itself if there is nothing to
// encrypt.
func (t *Transformer) sealTxn(r *kv.TxnRequest) (*kv.TxnRequest, error) {
	rules := t.rules.Load()
	for i := range r.If {
		if r.If[i].Target == kv.CompareValue && rules.find(r.If[i].Key) != nil {
			return nil, errCompare
		}
	}
	then, changed, err := t.sealOps(rules, r.Then)
	if err != nil {
		return nil, err
	}
	otherwise, changedToo, err := t.sealOps(rules, r.Else)
	if err != nil || !changed && !changedToo {
		return r, err
	}
	return &kv.TxnRequest{If: r.If, Then: then, Else: otherwise}, nil
}

func (t *Transformer) sealOps(rules *rules, ops []kv.Op) (_ []kv.Op, own bool, err error) {
	for i, op := range ops {
		switch {
		case op.Put != nil && !op.Put.IgnoreValue:
			ciphers := rules.find(op.Put.Key)
			if ciphers == nil {
				continue
			}
			put := *op.Put
			put.Value, err = ciphers.seal(put.Key, put.Value)
			t.metrics.transformed("to_storage", err)
			if err != nil {
				return nil, false, fmt.Errorf("encrypt %s: %w", put.Key, err)
			}
			op.Put = &put
		case op.Txn != nil:
			if op.Txn, err = t.sealTxn(op.Txn); err != nil {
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

// find returns the providers for the resource that a key belongs to, or nil if it is unencrypted.
func (r *rules) find(key []byte) chain {
	rest, ok := bytes.CutPrefix(key, registryPrefix)
	if !ok && bytes.HasPrefix(key, historyPrefix) { // earlier states, by namespace and resource
		_, rest, ok = bytes.Cut(key[len(historyPrefix):], []byte("/"))
	}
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
