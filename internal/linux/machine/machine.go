// Package machine simulates several hosts on one, using Linux namespaces. A Machine is a process
// tree with its own network, mount, PID, IPC and UTS namespaces, connected to the others by a
// bridge. Its processes see a host with one network interface.
//
// A machine's PID 1 ([Init]) runs one service and restarts it when it exits, like a service
// manager. When PID 1 exits, the kernel kills all processes in the machine and removes its mounts
// and network, so stopping a machine leaves no container, mount or interface behind.
//
// The [Gateway], a daemon on the host, controls what machines can reach outside their subnet.
package machine

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Config describes a machine.
type Config struct {
	Name    string       // host name; unique on the bridge
	Dir     string       // directory for the log and PID file
	Bridge  string       // name of a bridge created by NewBridge
	Address netip.Prefix // the machine's address on the bridge
	// IPv6 is its optional second address there. It has no IPv6 default route.
	IPv6 netip.Prefix
	// Router is the next hop of the default route. Without one, the machine has no default route.
	Router netip.Addr
	// ResolvConf replaces the host's /etc/resolv.conf in the machine, unless it is empty.
	ResolvConf string
	Env        []string // environment; nil means the caller's
	// Init is the command to run in the new namespaces. It must call the function Init.
	Init []string
}

// Machine is a namespace sandbox, identified by its init process. The start time guards against PID
// reuse.
type Machine struct {
	PID   int
	Start uint64 // in clock ticks since boot
}

// pidFile is the name of the PID file in Config.Dir.
const pidFile = "pid"

// LogFile is the name of the file in Config.Dir that receives the machine's output.
const LogFile = "log"

// Start starts a machine, which outlives the caller.
func Start(cfg Config) (Machine, error) {
	m, err := start(cfg)
	if err != nil {
		return Machine{}, fmt.Errorf("start machine %s: %w", cfg.Name, err)
	}
	return m, nil
}

func start(cfg Config) (Machine, error) {
	if err := os.MkdirAll(cfg.Dir, 0o755); err != nil {
		return Machine{}, err
	}
	if err := os.RemoveAll(filepath.Join(cfg.Dir, flagsFile)); err != nil {
		return Machine{}, err
	}
	log, err := os.OpenFile(filepath.Join(cfg.Dir, LogFile), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return Machine{}, err
	}
	defer log.Close()

	// Init reads ResolvConf from this pipe. EOF tells it that the network is ready.
	ready, release, err := os.Pipe()
	if err != nil {
		return Machine{}, err
	}
	defer release.Close()
	defer ready.Close()

	cmd := exec.Command(cfg.Init[0], cfg.Init[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = ready, log, log
	cmd.Env = cfg.Env
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Setsid:     true,
		Cloneflags: unix.CLONE_NEWNET | unix.CLONE_NEWNS | unix.CLONE_NEWPID | unix.CLONE_NEWUTS | unix.CLONE_NEWIPC,
	}
	if err := cmd.Start(); err != nil {
		return Machine{}, err
	}
	// The machine runs independently from here on. Reap its init if it exits before this process.
	go func() { _ = cmd.Wait() }()

	err = connect(cmd.Process.Pid, cfg)
	if err == nil {
		_, err = release.WriteString(cfg.ResolvConf)
	}
	if err == nil {
		var m Machine
		if m, err = Record(cfg.Dir, cmd.Process.Pid); err == nil {
			return m, nil
		}
	}
	_ = cmd.Process.Kill()
	return Machine{}, err
}

// Record writes the PID file that Find reads. Start calls it for machines. Other processes can be
// tracked the same way if their standard output is a file in the directory.
func Record(dir string, pid int) (Machine, error) {
	start, err := startTime(pid)
	if err != nil {
		return Machine{}, err
	}
	m := Machine{PID: pid, Start: start}
	// The file is overwritten in place, which needs no new block on a full disk.
	f, err := os.OpenFile(filepath.Join(dir, pidFile), os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return m, err
	}
	n, err := fmt.Fprintf(f, "%d %d\n", m.PID, m.Start)
	return m, errors.Join(err, f.Truncate(int64(n)), f.Close())
}

// Find returns the machine that was started with this directory, and whether it runs. A pid file
// from before a reboot, or in a copy of the directory, does not count as running.
func Find(dir string) (Machine, bool, error) {
	b, err := os.ReadFile(filepath.Join(dir, pidFile))
	if errors.Is(err, fs.ErrNotExist) {
		return Machine{}, false, nil
	}
	if err != nil {
		return Machine{}, false, err
	}
	var m Machine
	if _, err := fmt.Sscanf(string(b), "%d %d", &m.PID, &m.Start); err != nil {
		return Machine{}, false, nil // A power failure left the file incomplete.
	}
	return m, m.Alive() && m.logsTo(dir), nil
}

// logsTo reports whether the process writes its output into dir. The PID and start time are not
// enough: they can repeat after a reboot, and do not distinguish a directory from its copy.
func (m Machine) logsTo(dir string) bool {
	output := fmt.Sprintf("/proc/%d/fd/1", m.PID)
	name, err := os.Readlink(output) // follows a rename of the directory
	if errors.Is(err, fs.ErrPermission) {
		// Trust the PID file for non-root callers, who cannot signal root's processes.
		return os.Geteuid() != 0
	}
	if err != nil || !filepath.IsAbs(name) {
		return false
	}
	if sameFile(output, filepath.Join(dir, LogFile)) || sameFile(filepath.Dir(name), dir) {
		return true
	}
	// A move to another file system copies the directory and deletes the original.
	_, err = os.Stat(filepath.Dir(name))
	return errors.Is(err, fs.ErrNotExist) && strings.HasSuffix(name, filepath.Join("/", filepath.Base(dir), LogFile)+" (deleted)")
}

func sameFile(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}

// Alive reports whether the machine runs.
func (m Machine) Alive() bool {
	start, err := startTime(m.PID)
	return err == nil && start == m.Start
}

// Stop shuts the machine down gracefully with SIGTERM, and kills it after the timeout.
func (m Machine) Stop(timeout time.Duration) error {
	for _, step := range []struct {
		signal syscall.Signal
		wait   time.Duration
	}{{syscall.SIGTERM, timeout}, {syscall.SIGKILL, 10 * time.Second}} {
		if !m.Alive() {
			return nil
		}
		if err := syscall.Kill(m.PID, step.signal); err != nil && !errors.Is(err, syscall.ESRCH) {
			return fmt.Errorf("stop process %d: %w", m.PID, err)
		}
		for end := time.Now().Add(step.wait); m.Alive() && time.Now().Before(end); {
			// Poll, because the process may not be a child of this one.
			time.Sleep(10 * time.Millisecond)
		}
	}
	if m.Alive() {
		return fmt.Errorf("process %d does not end", m.PID)
	}
	return nil
}

// Kill kills all processes in the machine immediately, like a power failure.
func (m Machine) Kill() error {
	if !m.Alive() {
		return nil
	}
	return syscall.Kill(m.PID, syscall.SIGKILL)
}

// startTime reads field 22 of /proc/PID/stat. A zombie counts as gone.
func startTime(pid int) (uint64, error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, err
	}
	// The second field is the command name in parentheses, which may contain any character.
	fields := strings.Fields(string(b[strings.LastIndexByte(string(b), ')')+1:]))
	if len(fields) < 20 {
		return 0, fmt.Errorf("process %d: unexpected stat", pid)
	}
	if fields[0] == "Z" || fields[0] == "X" {
		return 0, syscall.ESRCH
	}
	return strconv.ParseUint(fields[19], 10, 64)
}
