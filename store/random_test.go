package store

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/sim/model"
	"github.com/xebec-io/xebec/store/command"
)

var seeds = flag.Uint64("seeds", 3, "how many random histories TestRandom plays")

// Random commands go to the model and to three stores: one with all caches, one without any, and
// one that sometimes loses power or restores another's snapshot. All must match the model and have
// equal hashes.
func TestRandom(t *testing.T) {
	for seed := range *seeds {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			g := &generator{Rand: rand.New(rand.NewPCG(seed, 1)), model: model.New()}
			members := []*member{
				newMember(t, g, Config{}),
				newMember(t, g, Config{CacheBytes: -1, EventBytes: -1}),
				newMember(t, g, Config{CacheBytes: 2000, EventBytes: 2000}),
			}
			for range 400 {
				entry := make([][]byte, g.IntN(4))
				var want []Result
				for i := range entry {
					c := g.command()
					entry[i] = c.Append(nil)
					want = append(want, Result(g.model.Apply(&c)))
				}
				g.log = append(g.log, entry)
				for _, m := range members {
					m.apply(entry, want)
				}
				if unlucky := members[2]; g.IntN(20) == 0 {
					switch g.IntN(3) {
					case 0:
						unlucky.restart()
					case 1:
						unlucky.crash()
					case 2:
						unlucky.restore(members[g.IntN(2)])
					}
				}
				for range 3 {
					q := g.rangeRequest()
					for _, m := range members {
						m.checkRange(q)
					}
				}
				for _, m := range members {
					m.checkWatches()
				}
				_, hash := members[0].Hash()
				for _, m := range members[1:] {
					if _, other := m.Hash(); other != hash {
						t.Fatalf("hashes %x and %x differ at entry %d", hash, other, len(g.log))
					}
				}
			}
			for _, m := range members {
				m.checkHashKV(members[0])
			}
			for _, m := range members {
				m.close()
			}
		})
	}
}

// generator makes requests about few keys, so that they meet.
type generator struct {
	*rand.Rand
	model *model.Model
	log   [][][]byte // all entries; the first has index 1
}

func (g *generator) key() []byte {
	return []byte([]string{"a", "a/1", "a/2", "a/3", "b", "b/1", "b/2", "c", "d"}[g.IntN(9)])
}

func (g *generator) span() kv.Span {
	switch g.IntN(5) {
	case 0:
		return kv.Prefix(g.key()[:1])
	case 1:
		return kv.Span{Key: g.key(), End: g.key()}
	case 2:
		return kv.Span{Key: g.key(), End: []byte{0}}
	default:
		return kv.Span{Key: g.key()}
	}
}

func (g *generator) revision() kv.Revision {
	if g.IntN(2) == 0 {
		return 0
	}
	return max(1, g.model.Revision()+2-kv.Revision(g.IntN(20)))
}

func (g *generator) lease() kv.LeaseID { return kv.LeaseID(max(0, g.IntN(8)-4)) }

func (g *generator) value() []byte {
	if g.IntN(10) == 0 {
		return nil
	}
	return fmt.Appendf(nil, "%0*d", 1+g.IntN(100), g.IntN(1000))
}

func (g *generator) command() command.Command {
	switch g.IntN(30) {
	case 0:
		return compact(g.model.Revision() + 1 - kv.Revision(g.IntN(20)))
	case 1, 2:
		return command.Command{LeaseGrant: &command.LeaseGrant{ID: 1 + g.lease(), TTL: 10}}
	case 3:
		return command.Command{LeaseRevoke: new(1 + g.lease())}
	default:
		return command.Command{Txn: g.txn(0)}
	}
}

func (g *generator) txn(depth int) *kv.TxnRequest {
	t := &kv.TxnRequest{Then: g.ops(depth), Else: g.ops(depth)}
	for range g.IntN(3) {
		c := kv.Compare{Span: g.span(), Target: kv.CompareTarget(g.IntN(5)), Result: kv.CompareResult(g.IntN(4))}
		switch c.Target {
		case kv.CompareValue:
			c.Value = g.value()
		case kv.CompareLease, kv.CompareVersion:
			c.Number = int64(g.IntN(4))
		default:
			c.Number = int64(g.revision())
		}
		t.If = append(t.If, c)
	}
	return t
}

// ops includes transactions that write one key several times, which the etcd API rejects before
// they reach the store.
func (g *generator) ops(depth int) []kv.Op {
	ops := make([]kv.Op, g.IntN(4))
	for i := range ops {
		switch n := g.IntN(10); {
		case n < 5:
			ops[i].Put = &kv.PutRequest{Key: g.key(), Value: g.value(), Lease: g.lease(), PrevKV: g.IntN(2) == 0}
			if g.IntN(5) == 0 {
				ops[i].Put.IgnoreValue, ops[i].Put.IgnoreLease = g.IntN(2) == 0, g.IntN(2) == 0
			}
		case n < 7:
			ops[i].Delete = &kv.DeleteRequest{Span: g.span(), PrevKV: g.IntN(2) == 0}
		case n < 9:
			ops[i].Range = g.rangeRequest()
		case depth < 3:
			ops[i].Txn = g.txn(depth + 1)
		}
	}
	return ops
}

func (g *generator) rangeRequest() *kv.RangeRequest {
	q := &kv.RangeRequest{
		Span: g.span(), Revision: g.revision(), Limit: int64(max(0, g.IntN(6)-2)),
		SortOrder: kv.SortOrder(g.IntN(3)), SortTarget: kv.SortTarget(max(0, g.IntN(8)-3)),
		KeysOnly: g.IntN(4) == 0, CountOnly: g.IntN(8) == 0,
	}
	if g.IntN(4) == 0 {
		q.MinModRevision, q.MaxModRevision, q.MinCreateRevision, q.MaxCreateRevision = g.revision(), g.revision(), g.revision(), g.revision()
	}
	return q
}

// member is a store under test, with its disk and some watchers.
type member struct {
	*Store
	t       *testing.T
	g       *generator
	config  Config
	fs      *vfs.MemFS
	watches []*follower
}

// follower checks what a watcher returns.
type follower struct {
	*Watcher
	request kv.WatchRequest
	judge   *model.Watch
}

func newMember(t *testing.T, g *generator, c Config) *member {
	m := &member{t: t, g: g, config: c, fs: vfs.NewCrashableMem()}
	m.open()
	return m
}

func (m *member) open() {
	m.config.FS, m.config.Dir = m.fs, "data/store"
	var err error
	if m.Store, err = Open(m.config); err != nil {
		m.t.Fatal(err)
	}
	for m.Applied() < uint64(len(m.g.log)) {
		if _, err := m.Apply(m.Applied()+1, m.g.log[m.Applied()]); err != nil {
			m.t.Fatal(err)
		}
	}
	for _, f := range m.watches {
		f.request.Start = f.judge.Next
		f.judge.Resume()
		if f.Watcher, err = m.Watch(f.request, nil); err != nil {
			m.t.Fatal(err)
		}
	}
}

func (m *member) close() {
	if err := errors.Join(m.Err(), m.Store.Close()); err != nil {
		m.t.Fatal(err)
	}
}

func (m *member) restart() {
	m.close()
	m.open()
}

// crash cuts the power: what was not synced may or may not be there.
func (m *member) crash() {
	after := m.fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: m.g.IntN(101), RNG: m.g.Rand})
	m.close()
	m.fs = after
	m.open()
}

func (m *member) restore(from *member) {
	snapshot, err := from.Snapshot()
	if err != nil {
		m.t.Fatal(err)
	}
	defer snapshot.Close()
	var stream bytes.Buffer
	if _, err := snapshot.WriteTo(&stream); err != nil {
		m.t.Fatal(err)
	}
	if err := m.Restore(&stream); err != nil {
		m.t.Fatal(err)
	}
}

// difference describes how two responses differ, or returns "" if they are equal. An empty slice
// equals nil.
func difference(want, got any) string {
	if reflect.DeepEqual(want, got) { // much faster, and almost always enough
		return ""
	}
	return cmp.Diff(want, got, cmpopts.EquateEmpty(), cmpopts.EquateErrors())
}

func (m *member) apply(entry [][]byte, want []Result) {
	got, err := m.Apply(m.Applied()+1, entry)
	if err != nil {
		m.t.Fatal(err)
	}
	if diff := difference(want, got); diff != "" {
		c, _ := command.Decode(entry[0])
		m.t.Fatalf("entry %d %+v: want -, got +:\n%s", m.Applied(), c.Txn, diff)
	}
}

func (m *member) checkRange(q *kv.RangeRequest) {
	want, wantErr := m.g.model.Range(q)
	got, err := m.Range(q)
	if !errors.Is(err, wantErr) {
		m.t.Fatalf("range %+v: error %v, want %v", q, err, wantErr)
	}
	if diff := difference(want, got); diff != "" {
		m.t.Fatalf("range %+v: want -, got +:\n%s", q, diff)
	}
}

// checkWatches polls some watchers, and sometimes ends or starts one.
func (m *member) checkWatches() {
	if m.g.IntN(5) == 0 && len(m.watches) < 10 {
		f := &follower{request: kv.WatchRequest{
			Span: m.g.span(), Start: m.g.revision(), PrevKV: m.g.IntN(2) == 0, NoPut: m.g.IntN(5) == 0, NoDelete: m.g.IntN(5) == 0,
		}}
		next := f.request.Start
		if next == 0 {
			next = m.g.model.Revision() + 1
		}
		f.judge = m.g.model.Watch(f.request, next)
		var err error
		if f.Watcher, err = m.Watch(f.request, nil); err != nil {
			m.t.Fatal(err)
		}
		m.watches = append(m.watches, f)
	}
	for i := 0; i < len(m.watches); i++ {
		if m.g.IntN(3) > 0 {
			continue // a slow one
		}
		if f := m.watches[i]; !m.follow(f) || m.g.IntN(50) == 0 {
			f.Close()
			m.watches = append(m.watches[:i], m.watches[i+1:]...)
			i--
		}
	}
}

// follow polls until there is nothing more. It returns false if the watch was compacted.
func (m *member) follow(f *follower) bool {
	for {
		got, more, err := f.Poll()
		if errors.Is(err, kv.ErrCompacted) {
			if err := f.judge.Compacted(m.CompactRevision()); err != nil {
				m.t.Fatal(err)
			}
			return false
		}
		if err == nil {
			err = f.judge.Take(got)
		}
		if err != nil {
			m.t.Fatal(err)
		}
		if !more {
			if got.Revision != m.g.model.Revision() {
				m.t.Fatalf("watch %+v stops at %d, the store is at %d", f.request, got.Revision, m.g.model.Revision())
			}
			return true
		}
	}
}

func (m *member) checkHashKV(other *member) {
	mine, rev, compacted, err := m.HashKV(0)
	if err != nil {
		m.t.Fatal(err)
	}
	if theirs, _, _, _ := other.HashKV(0); mine != theirs || rev != m.g.model.Revision() || compacted != m.g.model.Floor() {
		m.t.Errorf("HashKV %x at %d after compaction %d, want %x", mine, rev, compacted, theirs)
	}
}
