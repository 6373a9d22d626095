package backup_test

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/backup"
	"github.com/xebec-io/xebec/snapshot"
)

// cluster is a replicated log without sockets, so that tests can run hours of it on a synthetic
// clock. Entry i creates revision i, and the state is the concatenation of all entries.
type cluster struct {
	name    string
	id      uint64
	history string // part of every entry

	mu        sync.Mutex  // guards the rest
	times     []time.Time // when each entry was acknowledged
	compacted uint64      // entries up to this index are only in snapshots
	leader    int
	skew      time.Duration // of the clock that dates the snapshots
	renamed   string        // the archive's name after StartArchive
}

const entryBytes = 32

func newCluster(name string) *cluster {
	return &cluster{name: name, id: uint64(name[0]), history: name, times: []time.Time{time.Now()}, compacted: 1}
}

// write acknowledges one entry and returns its revision.
func (c *cluster) write() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.times = append(c.times, time.Now())
	return int64(len(c.times))
}

// writeFor writes one entry per second, and returns the last revision a second after it.
func (c *cluster) writeFor(d time.Duration) (revision int64) {
	for range d / time.Second {
		revision = c.write()
		time.Sleep(time.Second)
	}
	synctest.Wait()
	return revision
}

func (c *cluster) compact() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.compacted = uint64(len(c.times))
}

func (c *cluster) elect(member int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leader = member
}

// revisionBefore returns the last revision that was acknowledged before t.
func (c *cluster) revisionBefore(t time.Time) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	n, _ := slices.BinarySearchFunc(c.times, t, time.Time.Compare)
	return int64(n)
}

func (c *cluster) entry(index uint64) []byte {
	return fmt.Appendf(nil, "%-16.16s%16d", c.history, index)
}

func (c *cluster) state(revision int64) []byte {
	var state []byte
	for i := range uint64(revision) {
		state = append(state, c.entry(i+1)...)
	}
	return state
}

// member is the backup.Source of one member of a cluster.
type member struct {
	*cluster
	id int
}

func (m member) Leading() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.leader == m.id
}

func (m member) ArchiveName(context.Context) (string, error) { return m.archiveName(), nil }

func (c *cluster) archiveName() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return cmp.Or(c.renamed, c.name)
}

func (m member) Sync(context.Context) error { return nil }

func (m member) StartArchive(context.Context) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.history == m.name {
		panic("a new archive was started without a fork")
	}
	m.renamed = m.name + "-" + m.history
	return nil
}

func (m member) EntriesAfter(_ context.Context, index uint64) ([]*raftpb.Entry, kv.Revision, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if index < m.compacted {
		return nil, 0, raft.ErrCompacted
	}
	const maxEntries = 20
	var entries []*raftpb.Entry
	for i := index + 1; i <= uint64(len(m.times)); i++ {
		if len(entries) == maxEntries {
			return entries, 0, nil
		}
		entries = append(entries, &raftpb.Entry{Index: proto.Uint64(i), Term: proto.Uint64(1), Data: m.entry(i)})
	}
	return entries, kv.Revision(len(m.times)), nil
}

func (m member) View(context.Context) (snapshot.Meta, backup.View, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	revision := int64(len(m.times))
	meta := snapshot.Meta{Index: uint64(revision), Term: 1, Revision: revision, ClusterID: m.cluster.id, Time: time.Now().Add(m.skew)}
	return meta, io.NopCloser(bytes.NewReader(m.state(revision))).(backup.View), nil
}

// archiver is a running backup.Archiver.
type archiver struct {
	*backup.Archiver
	registry *prometheus.Registry
	stop     func()
}

func (c *cluster) archive(t *testing.T, id int, cfg backup.Config) *archiver {
	a := &archiver{registry: prometheus.NewRegistry()}
	cfg.Source, cfg.Registerer = member{c, id}, a.registry
	a.Archiver = backup.New(cfg)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- a.Run(ctx) }()
	a.stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(a.stop)
	return a
}

func (a *archiver) gauge(t *testing.T, name string) float64 {
	t.Helper()
	families, err := a.registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() == name {
			return f.GetMetric()[0].GetGauge().GetValue()
		}
	}
	t.Fatalf("there is no metric %s", name)
	return 0
}

func (a *archiver) lag(t *testing.T) time.Duration {
	t.Helper()
	return time.Duration(a.gauge(t, "xebec_backup_lag_seconds") * float64(time.Second))
}

// open returns the cluster's archive.
func (c *cluster) open(t *testing.T, from backup.Target) *backup.Archive {
	t.Helper()
	archives, err := backup.Archives(t.Context(), from)
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range archives {
		if a.Name == c.archiveName() {
			return a
		}
	}
	return &backup.Archive{}
}

// restore returns the revision that a restore of m yields. It fails the test if the content is not
// the cluster's state at that revision.
func (c *cluster) restore(t *testing.T, a *backup.Archive, m backup.Moment) (int64, error) {
	t.Helper()
	h, err := a.Find(t.Context(), m)
	if err != nil {
		return 0, err
	}
	defer h.Snapshot.Close()
	state, err := io.ReadAll(h.Snapshot)
	if err != nil {
		return 0, err
	}
	for entries, err := range h.Entries {
		if err != nil {
			return 0, err
		}
		for _, e := range entries {
			state = append(state, e.GetData()...)
		}
		if size := int(m.Revision) * entryBytes; size > 0 && len(state) >= size {
			state = state[:size]
			break
		}
	}
	revision := int64(len(state) / entryBytes)
	if revision < m.Revision {
		return 0, fmt.Errorf("the entries end at revision %d", revision)
	}
	if !bytes.Equal(state, c.state(revision)) {
		t.Fatalf("restoring %+v gave a state that the cluster never had: %q", m, state)
	}
	return revision, nil
}

func (c *cluster) mustRestore(t *testing.T, from backup.Target, m backup.Moment, want int64) {
	t.Helper()
	if got, err := c.restore(t, c.open(t, from), m); err != nil || got != want {
		t.Errorf("restore %+v: got revision %d and error %v, want revision %d", m, got, err, want)
	}
}

func (c *cluster) mustNotRestore(t *testing.T, from backup.Target, m backup.Moment) {
	t.Helper()
	if got, err := c.restore(t, c.open(t, from), m); err == nil {
		t.Errorf("restore %+v: got revision %d, want an error", m, got)
	}
}

// memory is a backup.Target in memory.
type memory struct {
	mu      sync.Mutex // guards the rest
	objects map[string][]byte
	before  func(call, name string) error // may fail or block a call
}

func newMemory() *memory { return &memory{objects: map[string][]byte{}} }

// intercept installs a function that runs before each call: put, open, read, list or remove.
func (m *memory) intercept(before func(call, name string) error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.before = before
}

func (m *memory) begin(call, name string) error {
	m.mu.Lock()
	before := m.before
	m.mu.Unlock()
	if before == nil {
		return nil
	}
	return before(call, name)
}

func (m *memory) get(name string) ([]byte, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	content, ok := m.objects[name]
	return content, ok
}

// edit replaces an object with the result of change, or deletes it if that is nil.
func (m *memory) edit(name string, change func([]byte) []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.objects[name] = change(bytes.Clone(m.objects[name])); m.objects[name] == nil {
		delete(m.objects, name)
	}
}

// Changes for edit.
func deleted([]byte) []byte     { return nil }
func emptied([]byte) []byte     { return []byte{} }
func truncated(b []byte) []byte { return b[:len(b)*3/4] }
func flipped(b []byte) []byte   { b[len(b)*3/4] ^= 1; return b }

// names returns the sorted names that contain part.
func (m *memory) names(part string) []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(m.objects)), func(name string) bool { return !strings.Contains(name, part) })
}

func (m *memory) last(part string) string { return slices.Max(m.names(part)) }

func (m *memory) Put(_ context.Context, name string, content io.Reader, _ int64) error {
	if err := m.begin("put", name); err != nil {
		return err
	}
	data, err := io.ReadAll(content)
	if err == nil {
		m.edit(name, func([]byte) []byte { return data })
	}
	return err
}

func (m *memory) Open(_ context.Context, name string) (io.ReadCloser, error) {
	if err := m.begin("open", name); err != nil {
		return nil, err
	}
	content, ok := m.get(name)
	if !ok {
		return nil, fs.ErrNotExist
	}
	half := len(content) / 2
	midway := readerFunc(func([]byte) (int, error) {
		if err := m.begin("read", name); err != nil {
			return 0, err
		}
		return 0, io.EOF
	})
	return io.NopCloser(io.MultiReader(bytes.NewReader(content[:half]), midway, bytes.NewReader(content[half:]))), nil
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func (m *memory) List(context.Context) ([]backup.Object, error) {
	if err := m.begin("list", ""); err != nil {
		return nil, err
	}
	var list []backup.Object
	for _, name := range m.names("") {
		if content, ok := m.get(name); ok {
			list = append(list, backup.Object{Name: name, Bytes: int64(len(content))})
		}
	}
	return list, nil
}

func (m *memory) Remove(_ context.Context, name string) error {
	if err := m.begin("remove", name); err != nil {
		return err
	}
	m.edit(name, deleted)
	return nil
}
