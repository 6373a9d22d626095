package backup_test

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"hash/fnv"
	"io"
	"maps"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/xebec-io/xebec/backup"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

var (
	seeds     = flag.Int("backup.seeds", 10, "number of seeds for TestFaultyTarget")
	firstSeed = flag.Uint64("backup.seed", 1, "the first of those seeds")
)

// TestFaultyTarget runs the archivers of two members against a target that fails, stalls,
// truncates, reorders and pages, while the leader changes, members restart and discard their logs,
// and stored objects are damaged. At random times it restores from a copy of the target, and checks:
//
//   - The revision that an archiver reports as verified can be restored, and includes every write
//     that is older than the reported lag.
//   - A restore gives the requested revision or time, or fails.
//   - Another cluster's objects are untouched.
//   - Once the faults stop, the archive becomes verified and complete.
func TestFaultyTarget(t *testing.T) {
	var total coverage
	for seed := *firstSeed; seed < *firstSeed+uint64(*seeds); seed++ {
		passed := t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) { newScenario(t, seed, &total).run() })
		})
		if !passed {
			t.Fatalf("seed %d failed; replay it with: go test ./backup -run TestFaultyTarget -count=1 -backup.seeds=1 -backup.seed=%d", seed, seed)
		}
	}
	t.Logf("%+v", total)
	if *seeds >= 10 && min(total.verified, total.unverified, total.restoredTimes, total.refusedTimes) < *seeds {
		t.Errorf("too little happened: %+v", total)
	}
}

// coverage counts the outcomes of the checks, to show that none of them is vacuous.
type coverage struct{ verified, unverified, restoredTimes, refusedTimes int }

const (
	scenarioInterval = time.Second
	// detectionTime is how long damage to stored objects may go unnoticed: a snapshot interval, an
	// audit interval, and the timeouts of the stalled calls that delay the audit.
	detectionTime = 8 * time.Minute
)

type scenario struct {
	*testing.T
	rand      *rand.Rand
	coverage  *coverage
	cluster   *cluster
	target    *faultyTarget
	config    backup.Config
	archivers [2]*archiver
	start     time.Time
}

func newScenario(t *testing.T, seed uint64, c *coverage) *scenario {
	s := &scenario{
		T: t, rand: rand.New(rand.NewPCG(seed, 0)), coverage: c, cluster: newCluster("b"), start: time.Now(),
		target: &faultyTarget{memory: newMemory(), seed: seed, ended: make(chan struct{})},
	}
	s.config = backup.Config{
		Target: s.target, Interval: scenarioInterval,
		SnapshotInterval: pick(s.rand, 20*time.Second, 2*time.Minute), Keep: pick(s.rand, 0, time.Second, 5*time.Minute),
	}
	return s
}

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

func (s *scenario) run() {
	defer close(s.target.ended)
	neighbor := newCluster("a")
	other := neighbor.archive(s.T, 0, backup.Config{Target: s.target.memory})
	neighbor.writeFor(3 * time.Second)
	other.stop()
	foreign := s.target.names("a/")

	for i := range s.archivers {
		s.restart(i)
	}
	for busy := true; time.Since(s.start) < 30*time.Minute && !s.Failed(); {
		s.sleep(2 * time.Second)
		switch n := s.rand.IntN(1000); {
		case n < 10:
			s.target.faultsPerMille.Store(pick[int64](s.rand, 0, 0, 10, 50, 300, 1000))
		case n < 15:
			s.cluster.elect(s.rand.IntN(len(s.archivers)))
		case n < 18:
			s.restart(s.rand.IntN(len(s.archivers)))
		case n < 28:
			s.cluster.compact()
		case n < 38:
			busy = !busy
		case n < 39:
			s.damage()
		case n < 70:
			s.check()
		case busy && n < 500:
			s.cluster.write()
		}
	}

	s.target.faultsPerMille.Store(0)
	last := s.cluster.write()
	time.Sleep(detectionTime)
	s.check()
	if status := s.archivers[s.cluster.leader].Status(); !status.Verified || status.Err != nil || status.Revision != last {
		s.Errorf("long after the last fault the status is %q, want revision %d", status, last)
	}
	if now := s.target.names("a/"); len(now) != len(foreign) {
		s.Errorf("another cluster's objects changed from %v to %v", foreign, now)
	}
}

// sleep waits for a random time, so that no two actors wake at the same instant.
func (s *scenario) sleep(limit time.Duration) {
	time.Sleep(time.Duration(s.rand.Int64N(int64(limit))))
	synctest.Wait()
}

func (s *scenario) restart(i int) {
	if a := s.archivers[i]; a != nil {
		a.stop()
	}
	s.sleep(time.Second)
	s.archivers[i] = s.cluster.archive(s.T, i, s.config)
}

// damage spoils one of the newest snapshots or segments.
func (s *scenario) damage() {
	if names := s.target.names(pick(s.rand, "b/snapshot/", "b/log/")); len(names) > 0 {
		name := pick(s.rand, names[max(len(names)-3, 0):]...)
		if content, _ := s.target.get(name); len(content) > 0 {
			s.target.edit(name, pick(s.rand, deleted, emptied, truncated, flipped))
			s.target.noteDamage()
		}
	}
}

// check restores from a copy of the target, as if all members were lost now.
func (s *scenario) check() {
	synctest.Wait()
	frozen, now := newMemory(), time.Now()
	s.target.mu.Lock()
	frozen.objects = maps.Clone(s.target.objects)
	s.target.mu.Unlock()
	archive := s.cluster.open(s.T, frozen)
	for _, a := range s.archivers {
		s.checkStatus(a.Status(), archive)
	}

	// The archive counts as complete for 15 s after its last batch or checkpoint.
	const tolerance = 15*time.Second + 2*scenarioInterval
	at := now.Add(-time.Duration(s.rand.Int64N(int64(pick(s.rand, time.Minute, now.Sub(s.start))))))
	got, err := s.cluster.restore(s.T, archive, backup.Moment{Time: at})
	if err != nil || len(frozen.names("b/checkpoint/")) == 0 { // without one, the end is unknown
		s.coverage.refusedTimes++
		return
	}
	s.coverage.restoredTimes++
	if oldest, newest := s.cluster.revisionBefore(at.Add(-tolerance)), s.cluster.revisionBefore(at); got < oldest || got > newest {
		s.Errorf("after %v: restoring %v gave revision %d, want %d to %d", now.Sub(s.start), at.Sub(s.start), got, oldest, newest)
	}
}

func (s *scenario) checkStatus(status backup.Status, archive *backup.Archive) {
	if !status.Leading || s.target.damagedWithin(detectionTime) {
		return
	}
	if !status.Verified {
		s.coverage.unverified++
		return
	}
	s.coverage.verified++
	fail := func(format string, args ...any) {
		s.Errorf("after %v the status is %q, but %s", time.Since(s.start), status, fmt.Sprintf(format, args...))
	}
	if want := s.cluster.revisionBefore(time.Now().Add(-status.Lag)); status.Revision < want {
		fail("revision %d is older than the lag", want)
	}
	// Retention may have deleted that revision in favor of a newer one.
	restorable, _ := archive.Check(s.Context())
	want := max(status.Revision, restorable.Revision)
	if got, err := s.cluster.restore(s.T, archive, backup.Moment{Revision: want}); err != nil || got != want {
		fail("restoring revision %d gave %d, %v", want, got, err)
	}
	if status.Revision == s.cluster.revisionBefore(time.Now().Add(1)) {
		if got, err := s.cluster.restore(s.T, archive, backup.Moment{}); err != nil || got != status.Revision {
			fail("restoring the newest state gave %d, %v", got, err)
		}
	}
}

// faultyTarget injects faults into calls. Each call's fate depends only on the seed, the call and
// the time, so a seed can be replayed although the archiver's goroutines run in any order.
type faultyTarget struct {
	*memory
	seed           uint64
	faultsPerMille atomic.Int64
	ended          chan struct{} // closed at the end of the test, to release stalled calls

	damageMu  sync.Mutex
	damagedAt time.Time
}

type fault int

const (
	none       fault = iota
	failBefore       // the call has no effect
	failAfter        // the call takes effect and returns an error
	truncate         // an upload or a download loses its end without an error
	stall            // the call ignores its context, and takes effect after later calls
)

var errInjected = errors.New("injected fault")

// begin delays a call and picks its fault.
func (f *faultyTarget) begin(call, name string) (fault, *rand.Rand) {
	h := fnv.New64a()
	fmt.Fprint(h, call, name, time.Now().UnixNano())
	r := rand.New(rand.NewPCG(f.seed, h.Sum64()))
	kind, delay := none, 50*time.Millisecond
	if r.Int64N(1000) < f.faultsPerMille.Load() {
		kind = pick(r, failBefore, failAfter, truncate, stall)
	}
	if kind == stall {
		delay = pick(r, 3*time.Second, 40*time.Second, 4*time.Minute)
	}
	select {
	case <-time.After(time.Duration(r.Int64N(int64(delay)))):
		return kind, r
	case <-f.ended:
		return failBefore, r
	}
}

func (k fault) err() error {
	if k == failBefore || k == failAfter {
		return errInjected
	}
	return nil
}

func (f *faultyTarget) noteDamage() {
	f.damageMu.Lock()
	defer f.damageMu.Unlock()
	f.damagedAt = time.Now()
}

func (f *faultyTarget) damagedWithin(d time.Duration) bool {
	f.damageMu.Lock()
	defer f.damageMu.Unlock()
	return time.Since(f.damagedAt) < d
}

func (f *faultyTarget) Put(_ context.Context, name string, content io.Reader, _ int64) error {
	data, err := io.ReadAll(content)
	if err != nil {
		return err
	}
	kind, r := f.begin("put", name)
	if kind == failBefore {
		return kind.err()
	}
	f.edit(name, func(old []byte) []byte {
		if kind != truncate || len(data) == 0 {
			return data
		}
		if len(old) == len(data) { // the archiver may have verified the object that this replaces
			f.noteDamage()
		}
		return data[:r.IntN(len(data))]
	})
	return kind.err()
}

func (f *faultyTarget) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	kind, r := f.begin("open", name)
	content, ok := f.get(name)
	part := bytes.NewReader(content[:r.IntN(max(len(content), 1))])
	switch {
	case kind == failBefore:
		return nil, kind.err()
	case ok && kind == failAfter:
		return io.NopCloser(io.MultiReader(part, iotest.ErrReader(errInjected))), nil
	case ok && kind == truncate:
		return io.NopCloser(part), nil
	}
	return f.memory.Open(ctx, name)
}

// List reads page after page while the objects change, and returns them in random order.
func (f *faultyTarget) List(ctx context.Context) ([]backup.Object, error) {
	const pageSize = 100
	var list []backup.Object
	for after := ""; ; after = list[len(list)-1].Name {
		kind, r := f.begin("list", after)
		all, err := f.memory.List(ctx)
		if err := errors.Join(err, kind.err()); err != nil {
			return nil, err
		}
		for len(all) > 0 && all[0].Name <= after {
			all = all[1:]
		}
		if list = append(list, all[:min(len(all), pageSize)]...); len(all) <= pageSize {
			r.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
			return list, nil
		}
	}
}

func (f *faultyTarget) Remove(_ context.Context, name string) error {
	kind, _ := f.begin("remove", name)
	if kind != failBefore {
		f.edit(name, deleted)
	}
	return kind.err()
}
