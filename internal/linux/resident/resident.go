// Package resident keeps the memory of a server small.
package resident

import (
	"bufio"
	"fmt"
	"log/slog"
	"os"
	"runtime/debug"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// startup is how long TrimAfterStart lets a process start.
const startup = 15 * time.Second

// TrimAfterStart calls Trim once in the background, for a process that has no signal of readiness.
func TrimAfterStart(log *slog.Logger) {
	time.AfterFunc(startup, func() {
		if err := Trim(); err != nil {
			log.Warn("failed to release startup memory", "err", err)
		}
	})
}

// Trim releases the memory that only the start needed. It returns the free heap to the kernel, and
// unmaps the pages of the program's code and constants.
//
// The program contains every component and runs all their initializers. That maps 65 MB, of which
// any one component then uses less than half. The pages stay in the page cache, so those that are
// needed again return without disk I/O.
func Trim() error {
	debug.FreeOSMemory()
	program, err := os.Executable()
	if err != nil {
		return err
	}
	maps, err := os.Open("/proc/self/smaps")
	if err != nil {
		return err
	}
	defer maps.Close()
	lines := bufio.NewScanner(maps)
	mapping := "" // the header line of the current mapping, if it is of the program
	for lines.Scan() {
		if strings.HasSuffix(lines.Text(), " "+program) {
			mapping = lines.Text()
		}
		anonymous, found := strings.CutPrefix(lines.Text(), "Anonymous:")
		if !found || mapping == "" {
			continue
		}
		var from, to uintptr
		var access string
		if _, err := fmt.Sscanf(mapping, "%x-%x %s", &from, &to, &access); err != nil {
			return fmt.Errorf("read %q of /proc/self/smaps: %w", mapping, err)
		}
		mapping = ""
		// The file does not have variables, nor the read-only pages that a dynamic linker has
		// relocated. Those would come back with null pointers.
		if strings.Contains(access, "w") || strings.TrimSpace(anonymous) != "0 kB" {
			continue
		}
		if _, _, errno := unix.Syscall(unix.SYS_MADVISE, from, to-from, unix.MADV_DONTNEED); errno != 0 {
			return fmt.Errorf("madvise: %w", errno)
		}
	}
	return lines.Err()
}
