package machine

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/wait"
)

const (
	firstRestart = 500 * time.Millisecond
	lastRestart  = 30 * time.Second
	// steady is how long a service must run for its restart back-off to be reset.
	steady = time.Minute
)

// Init runs as PID 1 of a machine. It waits for the network, sets up the machine and supervises the
// service. On SIGTERM it forwards the signal, and returns once the service has exited.
func Init(name string, service []string, log *slog.Logger) error {
	if os.Getpid() != 1 {
		return errors.New("this command is the first process of a machine that `xebec up` makes, and no use by itself")
	}
	// The parent closes the pipe when the network is ready. It also closes if `xebec up` dies, in
	// which case the service reports the missing network itself.
	resolvConf, err := io.ReadAll(os.Stdin)
	if err != nil {
		return fmt.Errorf("wait for the network: %w", err)
	}
	if err := setUp(name); err != nil {
		return fmt.Errorf("set up machine %s: %w", name, err)
	}
	if len(resolvConf) > 0 {
		keepResolvConf(resolvConf, log)
	}
	return supervise(service, log)
}

// setUp sets the machine's host name and creates the mounts that differ from the host's.
func setUp(name string) error {
	if err := unix.Sethostname([]byte(name)); err != nil {
		return fmt.Errorf("host name: %w", err)
	}
	if err := unshareMounts(); err != nil {
		return err
	}
	// A new /proc reflects the namespaces of the process that mounts it. /sys stays, because a new
	// one would hide the cgroup mounts.
	if err := unix.Mount("proc", "/proc", "proc", unix.MS_NOSUID|unix.MS_NODEV, ""); err != nil {
		return fmt.Errorf("mount /proc: %w", err)
	}
	return errors.Join(mountRun(), shareMounts())
}

// unshareMounts must come first, so that no later mount propagates to the host.
func unshareMounts() error {
	return os.NewSyscallError("make mounts private", unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
}

// mountRun mounts an empty /run, which holds sockets and named network namespaces.
func mountRun() error {
	return os.NewSyscallError("mount /run", unix.Mount("tmpfs", "/run", "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, "mode=755"))
}

// shareMounts is for a volume's mountPropagation. After unshareMounts, the peer groups exclude the host.
func shareMounts() error {
	return os.NewSyscallError("make mounts shared", unix.Mount("", "/", "", unix.MS_REC|unix.MS_SHARED, ""))
}

// supervise runs the service and restarts it with back-off. As PID 1, it must also reap orphaned
// processes. That would race with os/exec's Wait, so it starts and waits for the service directly.
func supervise(service []string, log *slog.Logger) error {
	null, err := os.Open(os.DevNull)
	if err != nil {
		return err
	}
	defer null.Close()
	signals := make(chan os.Signal, 16)
	signal.Notify(signals, unix.SIGCHLD, unix.SIGTERM, unix.SIGINT)

	var (
		pid      int
		started  time.Time
		backoff  = wait.Backoff{First: firstRestart, Max: lastRestart}
		stopping bool
		restart  = time.NewTimer(0)
		rotate   = time.Tick(logInterval)
	)
	for {
		select {
		case <-rotate:
			if err := rotateLog(os.Stdout, maxLogBytes); err != nil {
				log.Warn("log rotation failed", "err", err)
			}
		case <-restart.C:
			process, err := os.StartProcess(service[0], service, &os.ProcAttr{Env: os.Environ(), Files: []*os.File{null, os.Stdout, os.Stderr}})
			if err != nil {
				return fmt.Errorf("start %s: %w", service[0], err)
			}
			pid, started = process.Pid, time.Now()
			_ = process.Release()
		case s := <-signals:
			if s != unix.SIGCHLD {
				stopping = true
				if pid == 0 {
					return nil
				}
				_ = syscall.Kill(pid, unix.SIGTERM)
				continue
			}
			status, ended := reap(pid)
			if !ended {
				continue
			}
			pid = 0
			if stopping {
				return nil
			}
			if time.Since(started) > steady {
				backoff.Reset()
			}
			delay := backoff.Next()
			log.Warn("service exited, restarting", "status", describe(status), "after", time.Since(started).Round(time.Millisecond), "in", delay)
			restart.Reset(delay)
		}
	}
}

// reap reaps all exited children and reports whether the service was one of them. It loops because
// SIGCHLD signals are coalesced.
func reap(service int) (status unix.WaitStatus, ended bool) {
	for {
		var s unix.WaitStatus
		pid, err := unix.Wait4(-1, &s, unix.WNOHANG, nil)
		switch {
		case errors.Is(err, unix.EINTR):
		case err != nil || pid == 0:
			return status, ended
		case pid == service:
			status, ended = s, true
		}
	}
}

func describe(s unix.WaitStatus) string {
	if s.Signaled() {
		return "killed by " + s.Signal().String()
	}
	return fmt.Sprintf("exit code %d", s.ExitStatus())
}
