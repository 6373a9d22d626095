package machine

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/xebec-io/xebec/internal/disk"
)

// Command returns the command of the service that a machine's init, or a supervisor, keeps running.
func (m Machine) Command() []string {
	args := commandLine(m.PID)
	if i := slices.Index(args, "--"); i >= 0 {
		return args[i+1:]
	}
	return nil
}

// Service returns the current process of that service. It is zero between two starts.
func (m Machine) Service() Machine {
	command := m.Command()
	entries, _ := os.ReadDir("/proc")
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil || len(command) == 0 || !slices.Equal(commandLine(pid), command) {
			continue
		}
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)) // The process may have exited.
		if start, err := startTime(pid); err == nil && strings.Contains(string(status), fmt.Sprintf("\nPPid:\t%d\n", m.PID)) {
			return Machine{PID: pid, Start: start}
		}
	}
	return Machine{}
}

func commandLine(pid int) []string {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)) // The process may have exited.
	return strings.Split(strings.TrimSuffix(string(text), "\x00"), "\x00")
}

// exitLine matches what supervise logs at an exit. Older releases have another message.
var exitLine = regexp.MustCompile(`(?m)^time=\S+ level=WARN msg=".*" status=".*" after=\S+ in=\S+$`)

// Exits counts the exits of the service in a part of a machine's log.
func Exits(log string) int { return len(exitLine.FindAllStringIndex(log, -1)) }

// A machine's init restarts its service with the same command line for as long as the machine runs,
// and cannot be replaced without killing the machine's containers. If an upgraded program needs
// further flags, it finds them in flagsFile. They are stored by build ID, because the program that a
// rollback returns to may not know them.
const flagsFile = "flags.json"

func readFlags(dir string) (map[string][]string, error) {
	flags := map[string][]string{}
	text, err := os.ReadFile(filepath.Join(dir, flagsFile))
	if errors.Is(err, fs.ErrNotExist) {
		return flags, nil
	} else if err == nil {
		err = json.Unmarshal(text, &flags)
	}
	return flags, err
}

// SetExtraFlags sets what ExtraFlags returns to one build, until the machine in dir stops.
func SetExtraFlags(dir, build string, extra []string) error {
	flags, err := readFlags(dir)
	if err != nil {
		return err
	}
	flags[build] = extra
	text, err := json.Marshal(flags)
	if err != nil {
		return err
	}
	return disk.ReplaceFile(filepath.Join(dir, flagsFile), text, 0o600)
}

// ExtraFlags returns the flags that this process must append to its command line. There are none
// unless it is the service of a machine.
func ExtraFlags(build func() string) ([]string, error) {
	if os.Getppid() != 1 || !slices.Equal(Machine{PID: 1}.Command(), os.Args) {
		return nil, nil
	}
	log, err := os.Readlink("/proc/1/fd/1")
	if err != nil || filepath.Base(log) != LogFile {
		return nil, nil
	}
	flags, err := readFlags(filepath.Dir(log))
	return flags[build()], err
}
