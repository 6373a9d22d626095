package apiserver_test

import (
	"context"
	"strings"
	"sync/atomic"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/storage"
)

// laggingStore is a store whose watches deliver nothing between pause and resume.
type laggingStore struct {
	storage.KV
	paused atomic.Pointer[chan struct{}]
	// afterTxn is called after each transaction on a config map.
	afterTxn func(succeeded bool)
}

func (s *laggingStore) pause() { s.paused.Store(new(make(chan struct{}))) }

func (s *laggingStore) resume() {
	if paused := s.paused.Swap(nil); paused != nil {
		close(*paused)
	}
}

func (s *laggingStore) Txn(ctx context.Context, r *kv.TxnRequest) (*kv.TxnResponse, error) {
	resp, err := s.KV.Txn(ctx, r)
	if err == nil && len(r.If) > 0 && strings.HasPrefix(string(r.If[0].Key), "/registry/configmaps/default/") {
		s.afterTxn(resp.Succeeded)
	}
	return resp, err
}

func (s *laggingStore) Watch(ctx context.Context, r kv.WatchRequest) (storage.Watch, error) {
	w, err := s.KV.Watch(ctx, r)
	return laggingWatch{w, s}, err
}

type laggingWatch struct {
	storage.Watch
	store *laggingStore
}

func (w laggingWatch) Next(ctx context.Context) (kv.WatchResponse, error) {
	resp, err := w.Watch.Next(ctx)
	if paused := w.store.paused.Load(); paused != nil {
		select {
		case <-*paused:
		case <-ctx.Done():
		}
	}
	return resp, err
}
