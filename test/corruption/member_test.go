package corruption

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/internal/testing/porttest"
	"github.com/xebec-io/xebec/raftnode"
	"github.com/xebec-io/xebec/store"
	"github.com/xebec-io/xebec/wal"
)

// patience is how long a test waits for what must happen; a busy machine takes far longer than usual.
const patience = 2 * time.Minute

// member is a slot in the cluster: an address and a disk. The member that occupies it may change.
type member struct {
	current atomic.Pointer[etcd.Member]
	cfg     etcd.Config
	address string
	disk    *vfs.MemFS
	log     *journal

	cancel context.CancelFunc
	ended  chan error
}

const dataDir = "data"

// now is the current occupant.
func (m *member) now() *etcd.Member { return m.current.Load() }

// newCluster describes members that have not begun yet.
func newCluster(t *testing.T, n int) []*member {
	t.Helper()
	members := make([]*member, n)
	var cluster []string
	for i := range members {
		members[i] = &member{address: porttest.Reserve(t), disk: vfs.NewCrashableMem()}
		cluster = append(cluster, fmt.Sprintf("m%d=http://%s", i, members[i].address))
	}
	for i, m := range members {
		m.cfg = etcd.Config{
			Name: fmt.Sprintf("m%d", i), DataDir: dataDir, InitialCluster: strings.Join(cluster, ","), PeerURLs: []string{"http://" + m.address},
			ClientURLs:   []string{"http://nobody:2379"},
			TickInterval: 5 * time.Millisecond, HeartbeatTicks: 4, ElectionTicks: 60,
			SnapshotEntries: 30, CacheBytes: 1 << 20, StableTime: time.Millisecond,
		}
	}
	return members
}

// start runs the member until stop. Like a service manager, it restarts a member that exits because
// of damage.
func (m *member) start(t *testing.T) {
	t.Helper()
	m.log = new(journal)
	var running context.Context
	running, m.cancel = context.WithCancel(context.Background())
	m.ended = make(chan error, 1)
	if err := m.open(running); err != nil {
		m.ended <- nil // stop, which is called all the same, need not wait
		t.Fatalf("%v\n%s", err, m.log)
	}
	go func() {
		for {
			err := m.now().Run(running)
			err = errors.Join(err, m.now().Close())
			if !errors.Is(err, raftnode.ErrLost) && !errors.Is(err, store.ErrDamaged) {
				m.ended <- err
				return
			}
			if err := m.open(running); err != nil {
				m.ended <- err
				return
			}
		}
	}()
}

func (m *member) open(running context.Context) error {
	l, err := net.Listen("tcp", m.address)
	if err != nil {
		return err
	}
	cfg := m.cfg
	cfg.FS, cfg.PeerListeners, cfg.Logger = m.disk, []net.Listener{l}, slog.New(slog.NewTextHandler(m.log, nil))
	ctx, cancel := context.WithTimeout(running, patience)
	defer cancel()
	opened, err := etcd.Open(ctx, cfg)
	if err == nil {
		m.current.Store(opened)
	}
	return err
}

// stop ends the member in good order. Its disk stays.
func (m *member) stop(t *testing.T) {
	t.Helper()
	m.cancel()
	if err := <-m.ended; err != nil {
		t.Errorf("member %s ended: %v\n%s", m.cfg.Name, err, m.log)
	}
	m.ended <- nil // for who asks again
}

// kill captures the disk as after a kill or a power cut, and then stops the member. If the member
// wrote to its log after the capture, it may have acknowledged those entries, so the disk is kept
// as the member left it.
func (m *member) kill(t *testing.T, unsynced int, rnd *rand.Rand) {
	t.Helper()
	left := m.disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: unsynced, RNG: rnd})
	m.stop(t)
	if promises(t, left) == promises(t, m.disk) {
		m.disk = left
	}
}

// promises is what the log on a disk binds the member to: its vote and its entries.
func promises(t *testing.T, disk *vfs.MemFS) string {
	t.Helper()
	found, err := readLog(disk)
	if err != nil {
		t.Fatal(err)
	}
	last := found.StartTerm
	if n := len(found.Entries); n > 0 {
		last = found.Entries[n-1].GetTerm()
	}
	return fmt.Sprintf("term %d, vote %x, entry %d of term %d", found.HardState.GetTerm(), found.HardState.GetVote(), found.Start+uint64(len(found.Entries)), last)
}

// readLog opens a copy, because that changes it.
func readLog(disk *vfs.MemFS) (*wal.Recovered, error) {
	log, found, err := wal.Open(wal.Config{FS: disk.CrashClone(vfs.CrashCloneCfg{}), Dir: dataDir + "/member/wal"})
	if err != nil {
		return nil, err
	}
	return found, log.Close()
}

// eventually repeats f until it returns true.
func (m *member) eventually(t *testing.T, what string, f func() bool) {
	t.Helper()
	for end := time.Now().Add(patience); !f(); time.Sleep(time.Millisecond) {
		select {
		case err := <-m.ended:
			t.Fatalf("member %s ended while the test waited until %s: %v\n%s", m.cfg.Name, what, err, m.log)
		default:
		}
		if time.Now().After(end) {
			t.Fatalf("member %s: still not true: %s\n%s", m.cfg.Name, what, m.log)
		}
	}
}

// put writes a new value through the member and returns the revision. A write without a response is
// not repeated if it took effect.
func (m *member) put(t *testing.T, key, value string) kv.Revision {
	t.Helper()
	span := kv.Span{Key: []byte(key)}
	write := &kv.TxnRequest{
		If:   []kv.Compare{{Span: span, Target: kv.CompareValue, Value: []byte(value)}},
		Then: []kv.Op{{Range: &kv.RangeRequest{Span: span}}},
		Else: []kv.Op{{Put: &kv.PutRequest{Key: span.Key, Value: []byte(value)}}},
	}
	var revision kv.Revision
	m.eventually(t, "a write succeeds", func() bool {
		r, err := m.now().Txn(t.Context(), write)
		switch {
		case err != nil:
			return false
		case r.Succeeded:
			revision = r.Responses[0].Range.KVs[0].ModRevision
		default:
			revision = r.Revision
		}
		return true
	})
	return revision
}

// journal is what a member logged.
type journal struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (j *journal) Write(b []byte) (int, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.text.Write(b)
}

func (j *journal) String() string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.text.String()
}
