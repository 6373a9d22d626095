package fault

import (
	"fmt"
	"os"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// inOtherTime is the argument that makes the test binary execute another program in a time
// namespace, with its monotonic clock ahead by the next argument. Stepping the machine's own clock
// would disturb everything else on it.
const inOtherTime = "run-in-other-time"

func init() {
	if len(os.Args) > 1 && os.Args[1] == inOtherTime {
		runtime.LockOSThread() // the first thread's, which /proc/self means, is the one that becomes the program
	}
}

func TestMain(m *testing.M) {
	if len(os.Args) > 3 && os.Args[1] == inOtherTime {
		err := runInOtherTime(os.Args[2], os.Args[3:])
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(m.Run())
}

func runInOtherTime(offset string, command []string) error {
	ahead, err := time.ParseDuration(offset)
	if err != nil {
		return err
	}
	if ahead != 0 {
		if err := setClock(ahead); err != nil { // not every container may
			fmt.Fprintln(os.Stderr, "goes on with the machine's clock:", err)
		}
	}
	return unix.Exec(command[0], command, os.Environ())
}

// setClock is for what this thread executes next.
func setClock(ahead time.Duration) error {
	if err := unix.Unshare(unix.CLONE_NEWTIME); err != nil {
		return fmt.Errorf("new time: %w", err)
	}
	offsets := fmt.Sprintf("monotonic %d 0\nboottime %[1]d 0\n", int64(ahead.Seconds()))
	if err := os.WriteFile("/proc/self/timens_offsets", []byte(offsets), 0); err != nil {
		return fmt.Errorf("set the clock: %w", err)
	}
	return nil
}
