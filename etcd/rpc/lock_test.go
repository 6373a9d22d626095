package rpc_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/xebec-io/xebec/etcd/etcdtest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
)

// wire is a protobuf message in wire format: each field number maps to a number, bytes or a nested
// wire. The tests use it because etcd's generated code is part of its server module, and because it
// verifies the field numbers.
type wire map[protowire.Number]any

func (w wire) append(b []byte) []byte {
	for number, value := range w {
		switch v := value.(type) {
		case int64:
			b = protowire.AppendVarint(protowire.AppendTag(b, number, protowire.VarintType), uint64(v))
		case string:
			b = protowire.AppendString(protowire.AppendTag(b, number, protowire.BytesType), v)
		case wire:
			b = protowire.AppendBytes(protowire.AppendTag(b, number, protowire.BytesType), v.append(nil))
		default:
			panic(fmt.Sprintf("field %d is a %T", number, value))
		}
	}
	return b
}

// sub reads a field as a message.
func (w wire) sub(number protowire.Number) wire {
	text, _ := w[number].(string)
	out, err := parse([]byte(text))
	if err != nil {
		panic(err)
	}
	return out
}

func parse(b []byte) (wire, error) {
	w := wire{}
	for len(b) > 0 {
		number, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return nil, protowire.ParseError(n)
		}
		b = b[n:]
		switch kind {
		case protowire.VarintType:
			var v uint64
			v, n = protowire.ConsumeVarint(b)
			w[number] = int64(v)
		case protowire.BytesType:
			var v []byte
			v, n = protowire.ConsumeBytes(b)
			w[number] = string(v)
		default:
			return nil, fmt.Errorf("field %d has type %d", number, kind)
		}
		if n < 0 {
			return nil, protowire.ParseError(n)
		}
		b = b[n:]
	}
	return w, nil
}

type wireCodec struct{}

func (wireCodec) Name() string                  { return "proto" }
func (wireCodec) Marshal(v any) ([]byte, error) { return v.(wire).append(nil), nil }
func (wireCodec) Unmarshal(b []byte, v any) (err error) {
	*v.(*wire), err = parse(b)
	return err
}

func call(ctx context.Context, c *clientv3.Client, method string, request wire) (wire, error) {
	var answer wire
	err := c.ActiveConnection().Invoke(ctx, method, request, &answer, grpc.ForceCodec(wireCodec{}))
	return answer, err
}

func mustCall(t *testing.T, c *clientv3.Client, method string, request wire) wire {
	t.Helper()
	answer, err := call(within(t), c, method, request)
	if err != nil {
		t.Fatalf("%s %v: %v", method, request, err)
	}
	if answer.sub(1)[3] == nil { // the header's revision
		t.Errorf("%s: no revision in %v", method, answer)
	}
	return answer
}

const (
	lock     = "/v3lockpb.Lock/Lock"
	unlock   = "/v3lockpb.Lock/Unlock"
	campaign = "/v3electionpb.Election/Campaign"
	proclaim = "/v3electionpb.Election/Proclaim"
	leader   = "/v3electionpb.Election/Leader"
	resign   = "/v3electionpb.Election/Resign"
)

func grant(t *testing.T, c *clientv3.Client) clientv3.LeaseID {
	t.Helper()
	r, err := c.Grant(within(t), 600)
	if err != nil {
		t.Fatal(err)
	}
	return r.ID
}

// Locks taken through the lock service and through etcd's client library exclude each other.
func TestLock(t *testing.T) {
	members := etcdtest.Start(t, 3, nil)
	c, other := members[0].Client(t), members[1].Client(t)
	lease := grant(t, c)
	first := mustCall(t, c, lock, wire{1: "door", 2: int64(lease)})
	if want := fmt.Sprintf("door/%x", lease); first[2] != want {
		t.Errorf("key %q, want %q", first[2], want)
	}
	if again := mustCall(t, c, lock, wire{1: "door", 2: int64(lease)}); again[2] != first[2] {
		t.Errorf("locked again with the same lease: %v", again)
	}

	session, err := concurrency.NewSession(other, concurrency.WithTTL(600))
	if err != nil {
		t.Fatal(err)
	}
	library := concurrency.NewMutex(session, "door")
	if err := library.TryLock(within(t)); err != concurrency.ErrLocked {
		t.Errorf("the library got the lock: %v", err)
	}
	locked := make(chan error, 1)
	ctx := within(t)
	go func() { locked <- library.Lock(ctx) }()
	waittest.UntilTrue(t, "two in the queue", func() bool {
		r, err := c.Get(within(t), "door/", clientv3.WithPrefix())
		return err == nil && r.Count == 2
	})
	// A waiter that cancels leaves the queue.
	impatient, cancel := context.WithCancel(within(t))
	failed := make(chan error, 1)
	go func() {
		_, err := call(impatient, c, lock, wire{1: "door"})
		failed <- err
	}()
	waittest.UntilTrue(t, "three in the queue", func() bool {
		r, err := c.Get(within(t), "door/", clientv3.WithPrefix())
		return err == nil && r.Count == 3
	})
	cancel()
	if err := <-failed; err == nil {
		t.Error("an impatient client got the lock")
	}
	waittest.UntilTrue(t, "two in the queue again", func() bool {
		r, err := c.Get(within(t), "door/", clientv3.WithPrefix())
		return err == nil && r.Count == 2
	})
	select {
	case err := <-locked:
		t.Fatalf("two hold the lock: %v", err)
	default:
	}
	mustCall(t, other, unlock, wire{1: first[2]})
	if err := <-locked; err != nil {
		t.Fatal(err)
	}

	// A waiter whose lease ends does not get the lock.
	ending := grant(t, c)
	go func() {
		_, err := call(ctx, c, lock, wire{1: "door", 2: int64(ending)})
		failed <- err
	}()
	waittest.UntilTrue(t, "one more in the queue", func() bool {
		r, err := c.Get(within(t), "door/", clientv3.WithPrefix())
		return err == nil && r.Count == 2
	})
	if _, err := c.Revoke(within(t), ending); err != nil {
		t.Fatal(err)
	}
	if err := library.Unlock(within(t)); err != nil {
		t.Fatal(err)
	}
	if err := <-failed; err == nil || !strings.Contains(err.Error(), "mutex: session is expired") {
		t.Errorf("locked without a lease: %v", err)
	}
	if _, err := call(within(t), c, lock, wire{1: "door", 2: int64(ending)}); err == nil || !strings.Contains(err.Error(), "requested lease not found") {
		t.Errorf("locked with a lease that is gone: %v", err)
	}
}

func TestElection(t *testing.T) {
	_, c := start(t, nil)
	if _, err := call(within(t), c, leader, wire{1: "ship"}); status.Convert(err).Message() != "election: no leader" {
		t.Errorf("leader of nobody: %v", err)
	}
	if _, err := call(within(t), c, proclaim, wire{2: "x"}); status.Convert(err).Message() != `"leader" field must be provided` {
		t.Errorf("proclaimed by nobody: %v", err)
	}

	stream, err := c.ActiveConnection().NewStream(within(t), &grpc.StreamDesc{ServerStreams: true},
		"/v3electionpb.Election/Observe", grpc.ForceCodec(wireCodec{}))
	if err != nil {
		t.Fatal(err)
	}
	if err := stream.SendMsg(wire{1: "ship"}); err != nil {
		t.Fatal(err)
	}
	if err := stream.CloseSend(); err != nil {
		t.Fatal(err)
	}
	observed := func(want string) {
		t.Helper()
		var answer wire
		if err := stream.RecvMsg(&answer); err != nil {
			t.Fatal(err)
		}
		if got := answer.sub(2)[5]; got != want { // mvccpb.KeyValue.value
			t.Errorf("observed %v, want %s", got, want)
		}
	}

	lease := grant(t, c)
	won := mustCall(t, c, campaign, wire{1: "ship", 2: int64(lease), 3: "ann"}).sub(2)
	if won[1] != "ship" || won[2] != fmt.Sprintf("ship/%x", lease) || won[3].(int64) == 0 || won[4] != int64(lease) {
		t.Errorf("leader key %v", won)
	}
	observed("ann")
	next := make(chan wire, 1)
	ctx := within(t)
	go func() {
		answer, err := call(ctx, c, campaign, wire{1: "ship", 3: "bob"})
		if err != nil {
			answer = wire{}
		}
		next <- answer
	}()
	mustCall(t, c, proclaim, wire{1: won, 2: "ann's ship"})
	observed("ann's ship")
	if got := mustCall(t, c, leader, wire{1: "ship"}).sub(2)[5]; got != "ann's ship" {
		t.Errorf("leader %v", got)
	}
	waittest.UntilTrue(t, "two in the queue", func() bool {
		r, err := c.Get(within(t), "ship/", clientv3.WithPrefix())
		return err == nil && r.Count == 2
	})
	mustCall(t, c, resign, wire{1: won})
	observed("bob")
	if answer := <-next; answer.sub(2)[1] != "ship" {
		t.Errorf("the next campaign: %v", answer)
	}
	if _, err := call(within(t), c, proclaim, wire{1: won, 2: "ann again"}); status.Convert(err).Message() != "election: not leader" {
		t.Errorf("proclaimed after resigning: %v", err)
	}
}
