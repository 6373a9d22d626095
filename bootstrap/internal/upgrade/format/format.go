// Package format is the gate for new data and peer formats.
//
// Each binary supports a range of formats ([release.Build]), and the cluster has one active format,
// which is a key in the store. It only grows, and only when all masters support the new value. Until
// then every master writes the old format, so that any of them can return to the old binary.
//
// The cluster version in the etcd API is unrelated: it is a constant that names the etcd release
// whose API the store implements.
package format

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/storage"
	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/internal/wait"
)

// First is the format of a cluster whose store does not have the key.
const First = 1

// The key is outside the API's prefix, so that no API request can change it.
const key = "/xebec/format"

const checkInterval = 5 * time.Second

// Gate reads and raises the active format.
type Gate struct {
	Store storage.KV
	Build release.Build // of this master
}

// Active returns the active format as this member has applied it. It needs no quorum.
func (g Gate) Active(ctx context.Context) (int, error) {
	active, _, err := g.read(ctx, true)
	return active, err
}

func (g Gate) read(ctx context.Context, serializable bool) (int, kv.Revision, error) {
	r, err := g.Store.Range(ctx, &kv.RangeRequest{Span: kv.Span{Key: []byte(key)}, Serializable: serializable})
	if err != nil || len(r.KVs) == 0 {
		return First, 0, err
	}
	active, err := strconv.Atoi(string(r.KVs[0].Value))
	if err != nil {
		return 0, 0, fmt.Errorf("the store's key %s: %w", key, err)
	}
	return active, r.KVs[0].ModRevision, nil
}

// Run returns an error as soon as the active format is one that this master does not support. It
// keeps checking, because a master that joins or was down learns the format only as it catches up.
func (g Gate) Run(ctx context.Context) error {
	for {
		limited, cancel := context.WithTimeout(ctx, checkInterval)
		active, err := g.Active(limited)
		cancel()
		if err == nil && !g.Build.Supports(active) {
			return fmt.Errorf("the cluster has format %d, and this binary (%s) supports %d to %d: install the version that the other masters run",
				active, g.Build, g.Build.MinFormat, g.Build.MaxFormat)
		}
		if !wait.For(ctx, checkInterval) {
			return nil
		}
	}
}

// Finalize activates this master's newest format and returns it. Each of the masters, standbys
// included, must have reported that it supports that format.
func (g Gate) Finalize(ctx context.Context, masters []clusterapi.Master) (int, error) {
	want := g.Build.MaxFormat
	for _, m := range masters {
		switch {
		case m.Report == nil:
			return 0, fmt.Errorf("the master %s does not respond (%s): bring it back, or take it out with `xebec remove`", m.Name, m.Error)
		case !m.Report.Build.Supports(want):
			return 0, fmt.Errorf("the master %s (%s) does not support format %d: run `xebec upgrade` first", m.Name, m.Report.Build, want)
		}
	}
	active, revision, err := g.read(ctx, false)
	if err != nil || active >= want {
		return active, err
	}
	r, err := g.Store.Txn(ctx, &kv.TxnRequest{
		If:   []kv.Compare{{Span: kv.Span{Key: []byte(key)}, Target: kv.CompareMod, Result: kv.Equal, Number: int64(revision)}},
		Then: []kv.Op{{Put: &kv.PutRequest{Key: []byte(key), Value: []byte(strconv.Itoa(want))}}},
	})
	if err == nil && !r.Succeeded {
		err = errors.New("the format was changed at the same time: try again")
	}
	return want, err
}
