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
)

const (
	firstRestart = 500 * time.Millisecond
	lastRestart  = 30 * time.Second
	// steady is how long a service must have run for its next failure to count as the first.
	steady = time.Minute
)

// Init is the first process of a machine: it waits for the network, sets the machine up and keeps the service running until it gets SIGTERM, which it
// passes on. It returns when the service has ended after that.
func Init(name string, service []string, log *slog.Logger) error {
	if os.Getpid() != 1 {
		return errors.New("this command is the first process of a machine that `xebec up` makes, and no use by itself")
	}
	// The write end closes when the network is there, or when `xebec up` died; the service will tell the second by itself.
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

// setUp gives the machine a name and the mounts in which it must differ from its host.
func setUp(name string) error {
	if err := unix.Sethostname([]byte(name)); err != nil {
		return fmt.Errorf("host name: %w", err)
	}
	// First of all: nothing that is mounted here may reach the host.
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make mounts private: %w", err)
	}
	// /proc shows the namespaces of the process that mounts it; /run has sockets and network namespaces by name. /sys stays: a new one would hide
	// the cgroups.
	for _, m := range []struct{ kind, at, data string }{{"proc", "/proc", ""}, {"tmpfs", "/run", "mode=755"}} {
		if err := unix.Mount(m.kind, m.at, m.kind, unix.MS_NOSUID|unix.MS_NODEV, m.data); err != nil {
			return fmt.Errorf("mount %s: %w", m.at, err)
		}
	}
	// A volume's mountPropagation needs shared mounts. These are new peer groups, without the host.
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_SHARED, ""); err != nil {
		return fmt.Errorf("make mounts shared: %w", err)
	}
	return nil
}

// supervise is the machine's service manager. As first process it also inherits every orphan, whose end it must take note of; os/exec would compete for
// those notes, so the service is started and awaited by hand.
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
		delay    = firstRestart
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
				delay = firstRestart
			}
			log.Warn("service exited, restarting", "status", describe(status), "after", time.Since(started).Round(time.Millisecond), "in", delay)
			restart.Reset(delay)
			delay = min(2*delay, lastRestart)
		}
	}
}

// reap takes note of every child that ended, and reports whether the service was among them. Signals merge, so one may stand for many.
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
