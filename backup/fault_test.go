package backup_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/xebec-io/xebec/backup"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

var errRefused = errors.New("access denied")

// refuse fails one kind of call for the objects whose name contains part.
func refuse(call, part string) func(string, string) error {
	return func(c, name string) error {
		if c == call && strings.Contains(name, part) {
			return errRefused
		}
		return nil
	}
}

// bubble runs a subtest on a synthetic clock.
func bubble(t *testing.T, name string, f func(*testing.T)) {
	t.Run(name, func(t *testing.T) { bubbletest.Run(t, f) })
}

func TestLagWithoutSnapshot(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c, to := newCluster("a"), newMemory()
		to.intercept(refuse("put", "/snapshot/"))
		a := c.archive(t, 0, backup.Config{Target: to})
		c.writeFor(20 * time.Second)
		if lag := a.lag(t); lag < 19*time.Second {
			t.Errorf("nothing could be restored for 20 s, but the lag is %v", lag)
		}
		if problems := c.open(t, to).Verify(t.Context()); len(problems) == 0 {
			t.Error("an archive without a snapshot passes verification")
		}

		to.intercept(nil)
		last := c.writeFor(70 * time.Second)
		if lag := a.lag(t); lag > time.Second {
			t.Errorf("the lag is %v after the target has recovered", lag)
		}
		c.mustRestore(t, to, backup.Moment{}, last)
	})
}

var damages = map[string]func([]byte) []byte{"deleted": deleted, "emptied": emptied, "truncated": truncated, "flipped": flipped}

func TestDamagedSnapshot(t *testing.T) {
	for name, damage := range damages {
		bubble(t, name, func(t *testing.T) {
			c, to := newCluster("a"), newMemory()
			cfg := backup.Config{Target: to, SnapshotInterval: 10 * time.Second}
			a := c.archive(t, 0, cfg)
			last := c.writeFor(25 * time.Second)
			a.stop()
			to.edit(to.last("/snapshot/"), damage)
			c.mustRestore(t, to, backup.Moment{}, last)
			c.mustRestore(t, to, backup.Moment{Revision: 3}, 3)
			if e, err := c.open(t, to).Extent(t.Context()); err != nil || e.Last != last {
				t.Errorf("the extent is %+v, %v, want it to end at revision %d", e, err, last)
			}

			c.archive(t, 0, cfg)
			c.mustRestore(t, to, backup.Moment{}, c.writeFor(5*time.Second))
		})
	}
}

// The archiver finds out that its archive was damaged, and repairs it even if the cluster is idle.
func TestArchiveIsRepaired(t *testing.T) {
	for _, kind := range []string{"snapshot", "log"} {
		for name, damage := range damages {
			bubble(t, kind+" "+name, func(t *testing.T) {
				c, to := newCluster("a"), newMemory()
				a := c.archive(t, 0, backup.Config{Target: to, Interval: time.Second / 2, SnapshotInterval: 5 * time.Minute})
				last := c.writeFor(5 * time.Second)
				to.intercept(refuse("put", "/snapshot/"))
				to.edit(to.last("/"+kind+"/"), damage)
				if name == "flipped" { // the size is unchanged, so only reading shows it
					time.Sleep(5 * time.Minute)
				}
				time.Sleep(time.Minute)
				if lag := a.lag(t); lag < time.Minute {
					t.Errorf("the newest state cannot be restored, but the lag is %v", lag)
				}

				to.intercept(nil)
				time.Sleep(2 * time.Minute)
				if lag := a.lag(t); lag > time.Second {
					t.Errorf("the lag is %v after the repair", lag)
				}
				c.mustRestore(t, to, backup.Moment{}, last)
			})
		}
	}
}

func TestSharedTarget(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		to := newMemory()
		cfg := backup.Config{Target: to, SnapshotInterval: 2 * time.Second, Keep: 4 * time.Second}
		stopped, busy := newCluster("a"), newCluster("b")
		a := stopped.archive(t, 0, cfg)
		last := stopped.writeFor(3 * time.Second)
		a.stop()
		before := to.names("a/")

		busy.archive(t, 0, cfg)
		busy.writeFor(time.Minute)
		if after := to.names("a/"); !slices.Equal(before, after) {
			t.Errorf("another cluster's objects changed from %v to %v", before, after)
		}
		stopped.mustRestore(t, to, backup.Moment{}, last)
		if own := to.names("b/snapshot/"); len(own) > 5 {
			t.Errorf("the cluster's own old snapshots were kept: %v", own)
		}
	})
}

func TestRetentionWithWrongClock(t *testing.T) {
	const year = 365 * 24 * time.Hour
	for name, skews := range map[string][]time.Duration{
		"behind for a while": {0, -year, 0}, "ahead for a while": {0, year, 0}, "a jump forward": {-year, -year, 0},
	} {
		bubble(t, name, func(t *testing.T) {
			c, to := newCluster("a"), newMemory()
			c.archive(t, 0, backup.Config{Target: to, SnapshotInterval: 5 * time.Second, Keep: time.Minute})
			for _, skew := range skews {
				c.mu.Lock()
				c.skew = skew
				c.mu.Unlock()
				c.writeFor(19 * time.Second)
			}
			if skews[0] == 0 {
				if _, _, err := backup.Prune(t.Context(), to, time.Now().Add(-time.Minute)); err != nil {
					t.Fatal(err)
				}
			}
			c.mustRestore(t, to, backup.Moment{Revision: 3}, 3)
			c.writeFor(90 * time.Second)
			c.mustNotRestore(t, to, backup.Moment{Revision: 50})
		})
	}
}

// hungTarget does not return from Create before the test ends.
type hungTarget struct {
	backup.Target
	t *testing.T
}

func (hungTarget) Locate() (dir, mount string, created bool) { return "/mnt", "/", false }

func (h hungTarget) Create(context.Context) error {
	<-h.t.Context().Done()
	return errRefused
}

func TestTargetHangsFromTheStart(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		a := newCluster("a").archive(t, 0, backup.Config{Target: hungTarget{newMemory(), t}})
		time.Sleep(time.Minute)
		if s := a.Status(); s.Verified || !errors.Is(s.Err, context.DeadlineExceeded) {
			t.Errorf("the status is: %v", s)
		}
		a.stop()
	})
}

func TestPruneKeepsWhatIsNeeded(t *testing.T) {
	bubble(t, "the archive of an idle cluster", func(t *testing.T) {
		to := newMemory()
		idle, other, ended := newCluster("a"), newCluster("c"), newCluster("b")
		idle.archive(t, 0, backup.Config{Target: to})
		other.archive(t, 0, backup.Config{Target: to})
		stop := ended.archive(t, 0, backup.Config{Target: to}).stop
		last := idle.writeFor(2 * time.Second)
		stop()
		time.Sleep(5 * time.Minute)
		if _, _, err := backup.Prune(t.Context(), to, time.Now().Add(-time.Minute)); err != nil {
			t.Fatal(err)
		}
		idle.mustRestore(t, to, backup.Moment{}, last)
		if left := to.names("b/"); len(left) > 0 {
			t.Errorf("an archive that ended long ago still has %v", left)
		}
	})
	bubble(t, "the snapshot before a damaged one", func(t *testing.T) {
		c, to := newCluster("a"), newMemory()
		a := c.archive(t, 0, backup.Config{Target: to, SnapshotInterval: 10 * time.Second})
		last := c.writeFor(25 * time.Second)
		a.stop()
		to.edit(to.last("/snapshot/"), flipped)
		if _, _, err := backup.Prune(t.Context(), to, time.Now()); err != nil {
			t.Fatal(err)
		}
		c.mustRestore(t, to, backup.Moment{}, last)
	})
}

func TestRestoreFailsInsteadOfReturningAnotherMoment(t *testing.T) {
	setUp := func(t *testing.T) (*cluster, *memory, *archiver) {
		c, to := newCluster("a"), newMemory()
		a := c.archive(t, 0, backup.Config{Target: to, SnapshotInterval: time.Minute})
		c.writeFor(5 * time.Second)
		return c, to, a
	}
	bubble(t, "a time in a gap", func(t *testing.T) {
		c, to, a := setUp(t)
		inGap := time.Now()
		last := c.writeFor(70 * time.Second)
		a.stop()
		to.edit(to.names("/log/")[1], deleted)
		c.mustNotRestore(t, to, backup.Moment{Time: inGap})
		c.mustRestore(t, to, backup.Moment{Revision: 3}, 3)
		c.mustRestore(t, to, backup.Moment{}, last)
	})
	for name, segment := range map[string]int{"a gap after the newest snapshot": 1, "the end of the log is lost": -1} {
		bubble(t, name, func(t *testing.T) {
			c, to, a := setUp(t)
			time.Sleep(20 * time.Second)
			a.stop()
			log := to.names("/log/")
			to.edit(log[(len(log)+segment)%len(log)], deleted)
			c.mustNotRestore(t, to, backup.Moment{})
			c.mustRestore(t, to, backup.Moment{Revision: 3}, 3)
			if problems := c.open(t, to).Verify(t.Context()); len(problems) == 0 {
				t.Error("the archive passes verification")
			}
		})
	}
	bubble(t, "a time during an outage of the target", func(t *testing.T) {
		c, to, _ := setUp(t)
		to.intercept(refuse("put", ""))
		c.writeFor(30 * time.Second)
		during := time.Now()
		c.mustNotRestore(t, to, backup.Moment{Time: during})

		// The entries arrive later, without the times at which they were applied.
		c.writeFor(10 * time.Second)
		to.intercept(nil)
		last := c.writeFor(10 * time.Second)
		c.mustNotRestore(t, to, backup.Moment{Time: during})
		c.mustRestore(t, to, backup.Moment{Revision: 20}, 20)
		c.mustRestore(t, to, backup.Moment{Time: time.Now()}, last)
	})
}

func TestRestoreTimeOfIdleCluster(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c, to := newCluster("a"), newMemory()
		c.archive(t, 0, backup.Config{Target: to})
		last := c.writeFor(5 * time.Second)
		time.Sleep(5 * time.Minute)
		idle := backup.Moment{Time: time.Now().Add(-time.Minute)}
		c.mustRestore(t, to, idle, last)
		c.writeFor(5 * time.Second)
		c.mustRestore(t, to, idle, last)
	})
}

// The archiver replaces small segments with a large one after a restore has listed them.
func TestRestoreWhileSegmentsAreMerged(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c, to := newCluster("a"), newMemory()
		c.archive(t, 0, backup.Config{Target: to})
		last := c.writeFor(10 * time.Second)
		listed, small := c.open(t, to), to.last("/log/")
		c.writeFor(5 * time.Minute)
		if _, ok := to.get(small); ok {
			t.Fatalf("%s was not merged", small)
		}
		if got, err := c.restore(t, listed, backup.Moment{}); err != nil || got < last {
			t.Errorf("got revision %d and error %v, want at least revision %d", got, err, last)
		}
	})
}

func TestStrayObjects(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c, to := newCluster("a"), newMemory()
		a := c.archive(t, 0, backup.Config{Target: to})
		last := c.writeFor(5 * time.Second)
		a.stop()
		for _, name := range []string{
			"README", "a/notes", to.last("/snapshot/") + ".tmp", to.last("/log/") + "~",
			"a/snapshot/2026-12", "a/log/00000000000000ff-0000000000000001-0000000000000001",
		} {
			to.edit(name, func([]byte) []byte { return []byte("not a backup") })
		}
		c.mustRestore(t, to, backup.Moment{}, last)
		if problems := c.open(t, to).Verify(t.Context()); len(problems) > 0 {
			t.Error(problems)
		}
	})
}

// A call that never returns and ignores its context, as on a hung NFS mount, delays neither
// shutdown nor recovery.
func TestStalledTarget(t *testing.T) {
	for _, stalled := range []string{"put /snapshot/", "open /snapshot/", "read /snapshot/", "put /log/", "read /log/", "list ", "remove "} {
		setUp := func(t *testing.T) (*cluster, *memory, *archiver, func()) {
			c, to, release := newCluster("a"), newMemory(), make(chan struct{})
			call, part, _ := strings.Cut(stalled, " ")
			to.intercept(func(c, name string) error {
				if c != call || !strings.Contains(name, part) {
					return nil
				}
				<-release
				return errRefused
			})
			a := c.archive(t, 0, backup.Config{Target: to, SnapshotInterval: 5 * time.Second, Keep: time.Second})
			c.writeFor(20 * time.Second)
			return c, to, a, func() { close(release) }
		}
		bubble(t, "shutdown during "+stalled, func(t *testing.T) {
			_, _, a, release := setUp(t)
			defer release()
			stopped := make(chan struct{})
			go func() { a.stop(); close(stopped) }()
			select {
			case <-stopped:
			case <-time.After(5 * time.Second):
				t.Error("Run has not returned 5 s after its context ended")
			}
		})
		bubble(t, "recovery from "+stalled, func(t *testing.T) {
			c, to, a, release := setUp(t)
			defer release()
			to.intercept(nil)
			before := to.names("/snapshot/")
			time.Sleep(3 * time.Minute)
			c.mustRestore(t, to, backup.Moment{}, c.writeFor(10*time.Second))
			if after := to.names("/snapshot/"); a.lag(t) > time.Second || slices.Equal(before, after) {
				t.Errorf("the lag is %v, and the snapshots went from %v to %v", a.lag(t), before, after)
			}
		})
	}
}
