package fault

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd/client"
)

// The keys that clients use.
const (
	plain  = "k/"
	leased = "kl/" // each with a lease of its own, and written once
	keys   = 8
)

const (
	operationTime = 3 * time.Second // that a client waits for an answer
	thinkTime     = 10 * time.Millisecond
	workers       = 8
	watchers      = 3
)

// load is the clients at work.
type load struct {
	t       *testing.T
	network *network
	members []*member
	history history

	ctx      context.Context // ends with the work
	stopWork context.CancelFunc
	working  sync.WaitGroup

	watching  context.Context
	stopWatch context.CancelFunc
	watches   sync.WaitGroup

	mu     sync.Mutex // guards the rest
	leases map[string]*lease
	seen   map[string]time.Time  // when a watcher first heard that a leased key was deleted
	upTo   [watchers]kv.Revision // what each watcher has been told everything of
}

// lease is what a client knows of one, with the key that bears its name.
type lease struct {
	earliest time.Time // it must not end before
	revoked  bool      // or any time, since somebody tried to end it
}

func startLoad(t *testing.T, seed uint64, n *network, members []*member) *load {
	l := &load{t: t, network: n, members: members, leases: map[string]*lease{}, seen: map[string]time.Time{}}
	l.ctx, l.stopWork = context.WithCancel(context.Background())
	l.watching, l.stopWatch = context.WithCancel(context.Background())
	for id := range workers {
		rnd := rand.New(rand.NewPCG(seed, uint64(100+id)))
		// Some clients use only one member, and the others fail over between all members.
		c := l.client(members[id%len(members) : id%len(members)+1]...)
		if id >= len(members) {
			c = l.client(members...)
		}
		if id < workers-2 {
			l.working.Go(func() { l.work(rnd, id, client.New(c)) })
		} else {
			l.working.Go(func() { l.lease(rnd, id, c) })
		}
	}
	l.working.Go(func() { l.compact(rand.New(rand.NewPCG(seed, 99)), client.New(l.client(members...))) })
	for id := range watchers {
		w := &watched{request: kv.WatchRequest{Span: kv.Prefix([]byte("k")), PrevKV: true}}
		l.history.watches = append(l.history.watches, w)
		c := client.New(l.client(members[id:]...))
		l.watches.Go(func() { l.watch(id, w, c) })
	}
	return l
}

// client connects from the network's own side.
func (l *load) client(members ...*member) *clientv3.Client {
	var endpoints []string
	for _, m := range members {
		endpoints = append(endpoints, m.host.url(clientPort))
	}
	c, err := clientv3.New(clientv3.Config{
		Endpoints: endpoints, DialKeepAliveTime: time.Second, DialKeepAliveTimeout: time.Second, Logger: zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(l.network.home.dial)},
	})
	check(l.t, err)
	l.t.Cleanup(func() { c.Close() })
	return c
}

// work does one thing after the other.
func (l *load) work(rnd *rand.Rand, id int, c *client.KV) {
	for n := 0; l.ctx.Err() == nil; n++ {
		l.do(l.draw(rnd, id, n), c)
		time.Sleep(about(rnd, thinkTime))
	}
}

func (l *load) do(o *operation, c *client.KV) error {
	ctx, cancel := context.WithTimeout(context.Background(), operationTime)
	defer cancel()
	l.history.begin(o)
	var revision kv.Revision
	var err error
	if o.read != nil {
		if o.range_, err = c.Range(ctx, o.read); err == nil {
			revision = o.range_.Revision
		}
	} else if o.txn, err = c.Txn(ctx, o.write); err == nil {
		revision = o.txn.Revision
	}
	l.history.end(o, revision, err)
	return err
}

// draw decides what a client does next. No two operations write the same value.
func (l *load) draw(rnd *rand.Rand, id, n int) *operation {
	key := func() kv.Span { return kv.Span{Key: fmt.Appendf(nil, "%s%d", plain, rnd.IntN(keys))} }
	value := fmt.Appendf(nil, "%d.%d", id, n)
	span := key()
	put := []kv.Op{{Put: &kv.PutRequest{Key: span.Key, Value: value, PrevKV: true}}}
	get := []kv.Op{{Range: &kv.RangeRequest{Span: span}}}
	switch rnd.IntN(8) {
	case 0, 1:
		return &operation{client: id, read: &kv.RangeRequest{Span: span}}
	case 2:
		return &operation{client: id, read: &kv.RangeRequest{Span: kv.Prefix([]byte(plain))}}
	case 3:
		return &operation{client: id, write: &kv.TxnRequest{Then: []kv.Op{{Delete: &kv.DeleteRequest{Span: span, PrevKV: true}}}}}
	case 4: // create
		return &operation{client: id, write: &kv.TxnRequest{If: []kv.Compare{{Span: span, Target: kv.CompareVersion}}, Then: put, Else: get}}
	case 5: // swap
		return &operation{client: id, write: &kv.TxnRequest{
			If: []kv.Compare{{Span: span, Target: kv.CompareVersion, Result: kv.Greater, Number: int64(rnd.IntN(3))}}, Then: put, Else: get,
		}}
	case 6: // two keys at once
		other := key()
		for string(other.Key) == string(span.Key) {
			other = key()
		}
		return &operation{client: id, write: &kv.TxnRequest{Then: append(put, kv.Op{Put: &kv.PutRequest{Key: other.Key, Value: value}})}}
	default:
		return &operation{client: id, write: &kv.TxnRequest{Then: put}}
	}
}

// lease grants leases, keeps some of them alive for a while and ends others.
func (l *load) lease(rnd *rand.Rand, id int, c *clientv3.Client) {
	for n := 0; l.ctx.Err() == nil; n++ {
		began, ttl := time.Now(), int64(1+rnd.IntN(2))
		ctx, cancel := context.WithTimeout(context.Background(), operationTime)
		granted, err := c.Grant(ctx, ttl) // the client repeats this by itself; a lease too many does no harm
		cancel()
		if err != nil {
			continue
		}
		l.history.mu.Lock()
		l.history.leases = append(l.history.leases, kv.LeaseID(granted.ID))
		l.history.mu.Unlock()
		key := fmt.Sprintf("%s%x", leased, granted.ID)
		life := func(ttl int64) time.Duration { return time.Duration(ttl) * time.Second }
		mine := &lease{earliest: began.Add(life(granted.TTL))}
		l.mu.Lock()
		l.leases[key] = mine
		l.mu.Unlock()
		put := &kv.PutRequest{Key: []byte(key), Value: fmt.Appendf(nil, "%d.%d", id, n), Lease: kv.LeaseID(granted.ID)}
		if l.do(&operation{client: id, write: &kv.TxnRequest{Then: []kv.Op{{Put: put}}}}, client.New(c)) != nil {
			continue
		}
		for range rnd.IntN(4) {
			time.Sleep(about(rnd, 300*time.Millisecond))
			began := time.Now()
			ctx, cancel := context.WithTimeout(context.Background(), operationTime)
			renewed, err := c.KeepAliveOnce(ctx, granted.ID)
			cancel()
			if err != nil {
				break
			}
			l.mu.Lock()
			mine.earliest = began.Add(life(renewed.TTL))
			l.mu.Unlock()
		}
		if rnd.IntN(4) == 0 {
			l.mu.Lock()
			mine.revoked = true
			l.mu.Unlock()
			ctx, cancel := context.WithTimeout(context.Background(), operationTime)
			_, _ = c.Revoke(ctx, granted.ID) // if it is lost, the lease ends by itself
			cancel()
		}
	}
}

// watch watches all keys, and resumes on another member when its connection breaks.
func (l *load) watch(id int, w *watched, c *client.KV) {
	next := kv.Revision(2) // the empty store has revision 1
	for l.watching.Err() == nil {
		r := w.request
		r.Start = next
		ctx, cancel := context.WithTimeout(l.watching, operationTime)
		stream, err := c.Watch(ctx, r)
		cancel()
		if err != nil {
			time.Sleep(thinkTime)
			continue
		}
		p := &part{start: next}
		w.parts = append(w.parts, p)
		for {
			resp, err := stream.Next(l.watching)
			if err != nil {
				if errors.Is(err, kv.ErrCompacted) {
					l.t.Errorf("watcher %d: revision %d was compacted", id, next)
					l.stopWatch()
				}
				break
			}
			p.responses = append(p.responses, resp)
			next = resp.Revision + 1
			l.noteEnds(id, resp)
		}
		stream.Close()
	}
}

func (l *load) noteEnds(watcher int, r kv.WatchResponse) {
	now := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.upTo[watcher] = r.Revision
	for _, e := range r.Events {
		if _, known := l.seen[string(e.KV.Key)]; e.Type == kv.EventDelete && !known {
			l.seen[string(e.KV.Key)] = now
		}
	}
}

// early returns the leases that ended before their time.
func (l *load) early() (found []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for key, lease := range l.leases {
		if ended, known := l.seen[key]; known && !lease.revoked && ended.Before(lease.earliest) {
			found = append(found, fmt.Sprintf("%s ended %v too early", key, lease.earliest.Sub(ended)))
		}
	}
	return found
}

// compact periodically compacts the revisions that all watchers have seen.
func (l *load) compact(rnd *rand.Rand, c *client.KV) {
	for l.ctx.Err() == nil {
		time.Sleep(about(rnd, time.Second))
		l.mu.Lock()
		revision := slices.Min(l.upTo[:])
		l.mu.Unlock()
		if revision <= l.history.compacted {
			continue
		}
		l.history.mu.Lock()
		l.history.compacted = revision // perhaps: that is enough for the judge to know
		l.history.mu.Unlock()
		ctx, cancel := context.WithTimeout(context.Background(), operationTime)
		_ = c.Compact(ctx, revision)
		cancel()
	}
}

// reached reports whether all watchers have been told everything up to a revision.
func (l *load) reached(revision kv.Revision) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Min(l.upTo[:]) >= revision
}
