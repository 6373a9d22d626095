package apiserver_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/apiserver/storage"
	"github.com/xebec-io/xebec/apiserver/storage/storagetest"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

type fullStore struct {
	storage.KV
	hasRoom atomic.Bool
}

func (s *fullStore) Txn(ctx context.Context, r *kv.TxnRequest) (*kv.TxnResponse, error) {
	if !s.hasRoom.Load() {
		return nil, errors.New("database space exceeded")
	}
	return s.KV.Txn(ctx, r)
}

func TestReadyOnceTheSystemObjectsExist(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		store := &fullStore{KV: storagetest.New(t)}
		startAndAsk := func() error {
			s, err := apiserver.New(apiserver.Config{KV: store, Resources: registry.All(registry.Options{})})
			if err != nil {
				t.Fatal(err)
			}
			go s.Run(t.Context())
			time.Sleep(time.Second)
			return s.Ready(t.Context())
		}
		if err := startAndAsk(); err == nil || !strings.Contains(err.Error(), "system namespaces") {
			t.Errorf("before the first write: got %v, want an error that names the system namespaces", err)
		}
		for _, room := range []bool{true, false} {
			store.hasRoom.Store(room)
			if err := startAndAsk(); err != nil {
				t.Errorf("store has room: %v: %v", room, err)
			}
		}
	})
}
