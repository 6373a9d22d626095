package fault

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/testing/namespacetest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
	"github.com/xebec-io/xebec/test/program"
)

// strace shows that no write is acknowledged before it is synced. Each write has a unique value and
// reads it back, so the value appears both in the write to the log and in the response.
func TestSyncedBeforeAcknowledged(t *testing.T) {
	namespacetest.Need(t)
	strace, err := exec.LookPath("strace")
	if err != nil {
		t.Skip("needs strace")
	}
	const writers, each = 8, 25
	n, trace := newNetwork(t, 1), filepath.Join(t.TempDir(), "trace")
	m := newMembers(t, strace, n)[0]
	m.args = append([]string{
		"-D", "-f", "-y", "-s", "65536", "-o", trace, "-e", "trace=write,sendto,pwrite64,fsync,fdatasync", program.Xebec(t),
	}, m.args...)
	m.start()
	c := (&load{t: t, network: n}).client(m)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	waittest.UntilTrue(t, "the member answers", func() bool { _, err := c.Get(ctx, "key"); return err == nil })
	var group errgroup.Group
	for w := range writers {
		group.Go(func() error {
			for i := range each {
				put := clientv3.OpPut("key", fmt.Sprintf("witness-%d-%d.", w, i))
				if _, err := c.Txn(ctx).Then(put, clientv3.OpGet("key")).Commit(); err != nil {
					return err
				}
			}
			return nil
		})
	}
	check(t, group.Wait())
	m.end(unix.SIGTERM)
	waittest.UntilTrue(t, "the trace has every answer", func() bool {
		text, err := os.ReadFile(trace)
		check(t, err)
		answered, early := judgeTrace(string(text))
		if len(early) > 0 {
			t.Fatalf("acknowledged before they were synced: %v", early)
		}
		return answered == writers*each
	})
}

var (
	witness = regexp.MustCompile(`witness-\d+-\d+\.`)
	// A call that others interrupt has two lines: "1 fsync(3</a> <unfinished ...>", and "1 <...
	// fsync resumed>) = 0".
	callBegins = regexp.MustCompile(`^\d+ +(\w+)\(\d+<([^>]*)>`)
	callWorked = regexp.MustCompile(`\) += \d+\n$`)
)

// judgeTrace counts the values that were written to a socket. A value is early if no sync of the
// log both began after its write and ended before the response.
func judgeTrace(trace string) (answered int, early []string) {
	written := map[string][]string{} // by file
	synced := map[string]bool{}
	effect := map[string]func(){} // by thread: of its call, if that works
	for line := range strings.Lines(trace) {
		thread, _, _ := strings.Cut(line, " ")
		if call := callBegins.FindStringSubmatch(line); call != nil {
			name, file, values := call[1], call[2], witness.FindAllString(line, -1)
			delete(effect, thread)
			switch {
			case strings.HasPrefix(file, "socket:"):
				for _, v := range values {
					if answered++; !synced[v] {
						early = append(early, v)
					}
				}
			case !strings.HasSuffix(file, ".wal"):
			case strings.HasSuffix(name, "sync"):
				before := written[file]
				effect[thread] = func() {
					for _, v := range before {
						synced[v] = true
					}
				}
			default:
				effect[thread] = func() { written[file] = append(written[file], values...) }
			}
		}
		if done := effect[thread]; done != nil && callWorked.MatchString(line) {
			done()
		}
	}
	return answered, early
}

func TestJudgeTrace(t *testing.T) {
	const (
		write  = "1 pwrite64(3</1.wal>, \"witness-0-0.\", 12, 0) = 12\n"
		begin  = "2 fdatasync(3</1.wal> <unfinished ...>\n"
		end    = "2 <... fdatasync resumed>) = 0\n"
		fail   = "2 <... fdatasync resumed>) = -1 EIO (Input/output error)\n"
		answer = "3 write(4<socket:[5]>, \"witness-0-0.\", 12) = 12\n"
	)
	for trace, want := range map[string]int{
		write + begin + end + answer:  0,
		write + answer:                1,
		write + begin + answer + end:  1,
		begin + write + end + answer:  1,
		write + begin + fail + answer: 1,
	} {
		if answered, early := judgeTrace(trace); answered != 1 || len(early) != want {
			t.Errorf("%d answers, %v too early, want %d in\n%s", answered, early, want, trace)
		}
	}
}
