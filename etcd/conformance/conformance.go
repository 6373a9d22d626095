// Package conformance checks that a store implements apiserver/storage.KV with etcd's semantics. It
// runs against an in-process member, a client of a member, and a client of etcd.
//
// The checks share one store and use separate keys. They also pass on a store that is in use,
// unless another client compacts it.
package conformance

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/xebec-io/xebec/api/kv"
)

// KV is apiserver/storage.KV.
type KV interface {
	Range(context.Context, *kv.RangeRequest) (*kv.RangeResponse, error)
	Txn(context.Context, *kv.TxnRequest) (*kv.TxnResponse, error)
	Watch(context.Context, kv.WatchRequest) (Watch, error)
	Compact(context.Context, kv.Revision) error
}

// Watch is apiserver/storage.Watch.
type Watch = interface {
	Next(context.Context) (kv.WatchResponse, error)
	Close()
}

// Run checks the store that open returns.
func Run(t *testing.T, open func() KV) {
	store := open()
	for _, c := range []struct {
		name  string
		check func(*checker)
	}{
		{"versions", versions},
		{"ranges", ranges},
		{"orders", orders},
		{"the past", past},
		{"comparisons", comparisons},
		{"transactions", transactions},
		{"refused transactions", refusedTransactions},
		{"watch from now", watchFromNow},
		{"watch from the past", watchFromPast},
		{"watch filters", watchFilters},
		{"watch reports progress", watchProgress},
		{"watch ends with its context", watchContext},
		{"compaction", compaction}, // last: it takes the past away
	} {
		t.Run(c.name, func(t *testing.T) {
			// Long enough for a machine that has much else to do.
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			c.check(&checker{T: t, ctx: ctx, kv: store, prefix: fmt.Sprintf("/%s/%d/", t.Name(), time.Now().UnixNano())})
		})
	}
}

// checker runs one check on keys below its own prefix, which it adds and takes away.
type checker struct {
	*testing.T
	ctx    context.Context
	kv     KV
	prefix string
}

func (c *checker) key(name string) []byte { return []byte(c.prefix + name) }

func (c *checker) all() kv.Span { return kv.Prefix([]byte(c.prefix)) }

func (c *checker) txn(r *kv.TxnRequest) *kv.TxnResponse {
	c.Helper()
	resp, err := c.kv.Txn(c.ctx, r)
	if err != nil {
		c.Fatalf("txn: %v", err)
	}
	return resp
}

func (c *checker) put(name, value string) kv.Revision {
	c.Helper()
	return c.txn(&kv.TxnRequest{Then: []kv.Op{c.putOp(name, value)}}).Revision
}

func (c *checker) putOp(name, value string) kv.Op {
	return kv.Op{Put: &kv.PutRequest{Key: c.key(name), Value: []byte(value)}}
}

func (c *checker) delete(name string) kv.Revision {
	c.Helper()
	return c.txn(&kv.TxnRequest{Then: []kv.Op{{Delete: &kv.DeleteRequest{Span: kv.Span{Key: c.key(name)}}}}}).Revision
}

func (c *checker) get(r kv.RangeRequest) *kv.RangeResponse {
	c.Helper()
	resp, err := c.kv.Range(c.ctx, &r)
	if err != nil {
		c.Fatalf("range: %v", err)
	}
	return resp
}

// names are the keys without the prefix.
func (c *checker) names(list []kv.KeyValue) []string {
	out := []string{}
	for _, v := range list {
		out = append(out, string(v.Key[len(c.prefix):]))
	}
	return out
}

func (c *checker) equal(what string, got, want any) {
	c.Helper()
	if diff := cmp.Diff(want, got); diff != "" {
		c.Errorf("%s (-want +got):\n%s", what, diff)
	}
}

func (c *checker) refused(what string, got, want error) {
	c.Helper()
	if !errors.Is(got, want) {
		c.Errorf("%s: error %v, want %v", what, got, want)
	}
}
