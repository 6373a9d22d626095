package backup_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/xebec-io/xebec/backup"
	"github.com/xebec-io/xebec/etcd/etcdtest"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
)

// A real member is started from a copy of its disk that is older than the archive.
func TestRolledBackMember(t *testing.T) {
	for _, writesBeforeArchiving := range []int{0, 10} {
		t.Run(fmt.Sprint(writesBeforeArchiving), func(t *testing.T) {
			to, members := newMemory(), etcdtest.Start(t, 1, nil)
			archiveWrite := func(key string) {
				stop := archive(t, members, to, nil)
				defer stop()
				revision := int64(put(t, members[0], key, "1"))
				waittest.UntilTrue(t, "the write is archived", func() bool {
					name, _ := members[0].ArchiveName(t.Context())
					a, _ := backup.OpenArchive(t.Context(), to, name)
					end, _ := a.Check(t.Context())
					return end.Revision == revision
				})
			}
			archiveWrite("base")
			first, _ := members[0].ArchiveName(t.Context())
			older := vfs.NewMem()
			if err := members[0].Stop(); err != nil {
				t.Fatal(err)
			}
			if _, err := vfs.Clone(members[0].Config.FS, older, "data", "data"); err != nil {
				t.Fatal(err)
			}
			members[0] = members[0].Restart(t)
			for _, key := range []string{"lost 1", "lost 2", "lost 3"} {
				archiveWrite(key)
			}
			if err := members[0].Stop(); err != nil {
				t.Fatal(err)
			}

			members[0].Config.FS = older
			members[0] = members[0].Restart(t)
			for range writesBeforeArchiving {
				put(t, members[0], "new", "1")
			}
			archiveWrite("new")
			if name, _ := members[0].ArchiveName(t.Context()); name == first {
				t.Error("the member continued the archive of the other history")
			}
		})
	}
}

// A copy of a cluster starts archiving when the archive is still identical to its own log.
func TestRunningCopy(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		original, clone, to := newCluster("a"), newCluster("a"), newMemory()
		clone.history = "copy"
		a := original.archive(t, 0, backup.Config{Target: to})
		time.Sleep(time.Second)
		clone.archive(t, 0, backup.Config{Target: to})
		time.Sleep(time.Second)
		original.writeFor(3 * time.Second)
		a.stop()
		clone.write()
		clone.write()
		clone.mustRestore(t, to, backup.Moment{}, clone.writeFor(time.Minute))
	})
}

func TestForeignSnapshot(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		a, b, to := newCluster("a"), newCluster("b"), newMemory()
		a.archive(t, 0, backup.Config{Target: to})
		a.writeFor(2 * time.Second)
		b.writeFor(5 * time.Second)
		b.archive(t, 0, backup.Config{Target: to})
		b.writeFor(time.Second)
		name := to.last("b/snapshot/")
		foreign, _ := to.get(name)
		to.edit("a"+name[1:], func([]byte) []byte { return foreign })
		a.mustNotRestore(t, to, backup.Moment{})
		if problems := fmt.Sprint(a.open(t, to).Verify(t.Context())); !strings.Contains(problems, "several clusters") {
			t.Errorf("verify: %s", problems)
		}
	})
}

func TestLostSegmentAfterShutdown(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c, to := newCluster("a"), newMemory()
		a := c.archive(t, 0, backup.Config{Target: to})
		c.writeFor(5 * time.Second)
		a.stop()
		to.edit(to.last("/log/"), deleted)
		c.mustNotRestore(t, to, backup.Moment{})
	})
}
