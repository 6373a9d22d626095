package rpc

import (
	"bytes"
	"context"
	"errors"
	"math"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/auth"
	"github.com/xebec-io/xebec/etcd/message"
	"github.com/xebec-io/xebec/etcd/wire"
	"github.com/xebec-io/xebec/store"
	"github.com/xebec-io/xebec/store/lease"
)

// registerFastPath installs the asynchronous fast path (see the package comment): inline handlers
// for the most frequent calls, which avoid the generated messages and, except for large ranges, a
// goroutine per call. Reads are served on the spot where possible, and writes are responded to by
// the apply loop.
//
// The handlers accept only simple, valid requests. Requests with credentials, invalid requests and
// rarely used fields fall back to the services, so that validation and its errors stay in one
// place.
func (s *Server) registerFastPath(server *wire.Server) {
	s.cfg.Member.SetResponseBatcher(server.Together)
	for path, answer := range map[string]wire.Direct{
		pb.KV_Range_FullMethodName:          s.fastRange,
		pb.KV_Put_FullMethodName:            s.fastPut,
		pb.KV_DeleteRange_FullMethodName:    s.fastDelete,
		pb.KV_Txn_FullMethodName:            s.fastTxn,
		pb.Lease_LeaseGrant_FullMethodName:  s.fastGrant,
		pb.Lease_LeaseRevoke_FullMethodName: s.fastRevoke,
	} {
		metrics := s.metrics.methods[path]
		server.Direct(path, answer, func(c *wire.Call, code codes.Code, took time.Duration) {
			metrics.direct(c, code, took)
			if took > s.cfg.SlowCall {
				select {
				case s.slow <- slowCall{path, took, c.Peer().Addr.String(), code}:
				default: // the queue is full; one more log line would add nothing
				}
			}
		})
	}
	keepAlive := pb.Lease_LeaseKeepAlive_FullMethodName
	metrics := s.metrics.methods[keepAlive]
	server.OnOpen(keepAlive, metrics.started.Inc)
	server.Direct(keepAlive, func(c *wire.Call, b []byte) bool { return s.fastKeepAlive(c, b, metrics) }, metrics.direct)
}

// slowCall is a slow call to be logged. Another goroutine logs it, because the apply loop must
// never block on the logger.
type slowCall struct {
	method string
	took   time.Duration
	client string
	code   codes.Code
}

func (s *Server) logSlowCalls(ctx context.Context) error {
	for {
		select {
		case c := <-s.slow:
			s.cfg.Logger.Warn("store: slow request", "method", c.method, "took", c.took, "client", c.client, "code", c.code.String())
		case <-ctx.Done():
			return nil
		}
	}
}

// patience returns the call's timeout, or the maximum duration if the client set none.
func patience(c *wire.Call) time.Duration {
	if limit, ok := c.Timeout(); ok {
		return limit
	}
	return math.MaxInt64
}

// plain reports whether a call can skip the interceptors: authentication is off, the call has no
// token, there is a leader if the call requires one, and this member is neither a learner nor
// left behind.
func (s *Server) plain(c *wire.Call) bool {
	return !s.cfg.Member.AuthEnabled() && c.Metadata(rpctypes.TokenFieldNameGRPC) == "" && c.Metadata(rpctypes.TokenFieldNameSwagger) == "" &&
		(c.Metadata(rpctypes.MetadataRequireLeaderKey) == "" || s.cfg.Member.Leadership().Leader != 0) && !s.cfg.Member.Learner() &&
		!s.cfg.Member.LeftBehind()
}

// fastHeader returns the response header in the form that package message encodes.
func fastHeader(m *etcd.Member, revision kv.Revision) message.Header {
	return message.Header{Cluster: m.ClusterID(), Member: m.ID(), Revision: revision, Term: m.Leadership().Term}
}

// maxPromptKeys is the largest limit of a range that is served inline. The connection's other calls
// wait while it runs.
const maxPromptKeys = 100

func (s *Server) fastRange(c *wire.Call, b []byte) bool {
	r, ok := message.ReadRange(b)
	if !ok || len(r.Key) == 0 || !s.plain(c) {
		return false
	}
	answer := func(resp *kv.RangeResponse, err error) {
		if err != nil {
			c.Fail(statusOf(err))
			return
		}
		h := fastHeader(s.cfg.Member, resp.Revision)
		c.Answer(message.SizeRange(h, resp), func(dst []byte) []byte { return message.AppendRange(dst, h, resp) })
	}
	filtered := r.MinModRevision|r.MaxModRevision|r.MinCreateRevision|r.MaxCreateRevision != 0 // a filter may scan many keys to return a few
	small := r.Single() || !filtered && (r.CountOnly || r.Limit > 0 && r.Limit <= maxPromptKeys && r.SortTarget == kv.SortByKey)
	if small {
		if resp, ok := s.cfg.Member.TryRange(&r); ok {
			answer(resp, nil)
			return true
		}
	}
	r.Key, r.End = bytes.Clone(r.Key), bytes.Clone(r.End)
	if small && !r.Serializable {
		s.cfg.Member.RangeAsync(&r, patience(c), answer)
	} else {
		c.Go(func() { s.answerScan(c, &r) })
	}
	return true
}

// anonymous is the context of a client without credentials.
var anonymous = auth.WithCredentials(context.Background(), auth.Credentials{})

func (s *Server) fastPut(c *wire.Call, b []byte) bool {
	put, ok := message.ReadPut(b)
	if !ok || !plainPut(&put) || !s.plain(c) {
		return false
	}
	return s.submit(c, &kv.TxnRequest{Then: []kv.Op{{Put: &put}}}, func(r *kv.TxnResponse) {
		h, resp := fastHeader(s.cfg.Member, r.Revision), r.Responses[0].Put
		c.Answer(message.SizePut(h, resp), func(dst []byte) []byte { return message.AppendPut(dst, h, resp) })
	})
}

func plainPut(r *kv.PutRequest) bool {
	return len(r.Key) > 0 && !(r.IgnoreValue && len(r.Value) > 0) && !(r.IgnoreLease && r.Lease != 0)
}

func (s *Server) fastDelete(c *wire.Call, b []byte) bool {
	del, ok := message.ReadDelete(b)
	if !ok || len(del.Key) == 0 || !s.plain(c) {
		return false
	}
	return s.submit(c, &kv.TxnRequest{Then: []kv.Op{{Delete: &del}}}, func(r *kv.TxnResponse) {
		h, resp := fastHeader(s.cfg.Member, r.Revision), r.Responses[0].Delete
		c.Answer(message.SizeDelete(h, resp), func(dst []byte) []byte { return message.AppendDelete(dst, h, resp) })
	})
}

// maxPromptOps bounds the length of each list in a transaction on the fast path.
const maxPromptOps = 8

func (s *Server) fastTxn(c *wire.Call, b []byte) bool {
	txn, ok := message.ReadTxn(b, min(maxPromptOps, s.cfg.MaxTxnOps))
	if !ok || store.OnlyRanges(&txn) || !plainOps(txn.Then) || !plainOps(txn.Else) || !s.plain(c) {
		return false
	}
	for i := range txn.If {
		if len(txn.If[i].Key) == 0 {
			return false
		}
	}
	return s.submit(c, &txn, func(r *kv.TxnResponse) {
		h := fastHeader(s.cfg.Member, r.Revision)
		c.Answer(message.SizeTxn(h, r), func(dst []byte) []byte { return message.AppendTxn(dst, h, r) })
	})
}

// plainOps reports whether the operations are valid and no write can overlap a put.
func plainOps(ops []kv.Op) bool {
	for i := range ops {
		switch op := &ops[i]; {
		case op.Range != nil:
			if len(op.Range.Key) == 0 {
				return false
			}
		case op.Put != nil:
			if !plainPut(op.Put) {
				return false
			}
			for _, other := range ops[:i] {
				if other.Put != nil && bytes.Equal(other.Put.Key, op.Put.Key) {
					return false
				}
			}
		default:
			if op.Delete == nil || len(op.Delete.Key) == 0 || len(ops) > 1 {
				return false
			}
		}
	}
	return true
}

func (s *Server) submit(c *wire.Call, r *kv.TxnRequest, answer func(*kv.TxnResponse)) bool {
	return s.cfg.Member.Submit(r, patience(c), func(resp *kv.TxnResponse, err error) {
		if err != nil {
			c.Fail(statusOf(err))
			return
		}
		answer(resp)
	})
}

func (s *Server) fastGrant(c *wire.Call, b []byte) bool {
	id, ttl, ok := message.ReadGrant(b)
	if !ok || !s.plain(c) {
		return false
	}
	return s.cfg.Member.SubmitGrant(id, ttl, patience(c), func(l lease.Lease, revision kv.Revision, err error) {
		if err != nil {
			c.Fail(statusOf(err))
			return
		}
		h := fastHeader(s.cfg.Member, revision)
		c.Answer(message.SizeLease(h, l.ID, l.TTL), func(dst []byte) []byte { return message.AppendLease(dst, h, l.ID, l.TTL) })
	})
}

func (s *Server) fastRevoke(c *wire.Call, b []byte) bool {
	id, ok := message.ReadLeaseID(b)
	if !ok || !s.plain(c) {
		return false
	}
	s.cfg.Member.SubmitRevoke(id, patience(c), func(revision kv.Revision, err error) {
		if err != nil {
			c.Fail(statusOf(err))
			return
		}
		h := fastHeader(s.cfg.Member, revision)
		c.Answer(message.SizeEmpty(h), func(dst []byte) []byte { return message.AppendEmpty(dst, h) })
	})
	return true
}

func (s *Server) fastKeepAlive(c *wire.Call, b []byte, metrics *methodMetrics) bool {
	id, ok := message.ReadLeaseID(b)
	if !ok || !s.plain(c) {
		return false
	}
	h := fastHeader(s.cfg.Member, s.cfg.Member.Revision()) // read first: the client may infer that the lease was alive at this revision
	answer := func(ttl int64, err error) {
		metrics.in.Inc()
		if err != nil && !errors.Is(err, kv.ErrLeaseNotFound) {
			c.Fail(statusOf(err))
			return
		}
		metrics.out.Inc()
		c.Send(message.SizeLease(h, id, ttl), func(dst []byte) []byte { return message.AppendLease(dst, h, id, ttl) })
	}
	if ttl, ok := s.cfg.Member.TryRenew(id); ok {
		answer(ttl, nil)
		return true
	}
	return s.cfg.Member.Renew(id, answer)
}
