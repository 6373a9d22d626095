package rpc_test

import (
	"context"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/xebec-io/xebec/etcd/rpc"
)

// audience is a client without a network. It records the responses that it is sent.
type audience struct {
	ctx   context.Context
	heard []*pb.WatchResponse
}

func (a *audience) Context() context.Context { return a.ctx }

func (a *audience) Send(r *pb.WatchResponse) error {
	a.heard = append(a.heard, r)
	return nil
}

// progress returns the revisions of all progress notifications for the whole stream.
func (a *audience) progress() (revisions []int64) {
	for _, r := range a.heard {
		if r.WatchId == -1 {
			revisions = append(revisions, r.Header.Revision)
		}
	}
	return revisions
}

// A progress notification for the whole stream must not report an earlier revision than its
// watchers have already seen, even when another watcher starts at a past revision.
func TestProgressDoesNotGoBackward(t *testing.T) {
	m, c := start(t, nil)
	for range 6 { // each so large that it is read alone
		if _, err := c.Put(within(t), "large", strings.Repeat("x", 1<<20)); err != nil {
			t.Fatal(err)
		}
	}
	newest := int64(m.Revision())
	a := &audience{ctx: within(t)}
	s := rpc.SimulateWatch(m.Member, a, 1<<30)
	defer s.Close()
	handle := func(r *pb.WatchRequest) {
		t.Helper()
		if err := s.Handle(r); err != nil {
			t.Fatal(err)
		}
	}
	create := func(r *pb.WatchCreateRequest) {
		t.Helper()
		handle(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}})
	}
	ask := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}

	create(&pb.WatchCreateRequest{Key: []byte("a"), WatchId: 1, StartRevision: newest})
	handle(ask)
	create(&pb.WatchCreateRequest{Key: []byte("large"), WatchId: 2, StartRevision: 2})
	handle(ask)
	if got := a.progress(); len(got) != 1 || got[0] != newest {
		t.Errorf("progress %v, want %d and then none, as one watcher is behind", got, newest)
	}
	for more := true; more; {
		var err error
		if more, err = s.Deliver(); err != nil {
			t.Fatal(err)
		}
	}
	handle(ask)
	if got := a.progress(); len(got) != 2 || got[1] != newest {
		t.Errorf("progress %v, want %d again once all have seen everything", got, newest)
	}
}

// A watcher that starts at the next revision gets progress notifications without any write. One
// that starts at a future revision gets none before that revision.
func TestProgressOfAnIdleStore(t *testing.T) {
	m, _ := start(t, nil)
	now := int64(m.Revision())
	for from, want := range map[int64][]int64{0: {now}, now + 1: nil} {
		a := &audience{ctx: within(t)}
		s := rpc.SimulateWatch(m.Member, a, 1<<30)
		defer s.Close()
		for _, r := range []*pb.WatchRequest{
			{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("a"), StartRevision: from}}},
			{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}},
		} {
			if err := s.Handle(r); err != nil {
				t.Fatal(err)
			}
		}
		if got := a.progress(); !slices.Equal(got, want) {
			t.Errorf("start revision %d: progress %v, want %v", from, got, want)
		}
	}
}
