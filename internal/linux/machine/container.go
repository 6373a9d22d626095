package machine

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/signal"
	"runtime"

	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/linux/cgroup"
)

// Container describes the first process of a privileged container that is a host.
type Container struct {
	Start, Stop []string // commands; Start leaves the services behind
	// Repairable keeps the container running if Start fails, so that commands can be run in it.
	Repairable bool
}

// Run makes the container look like a host, runs Start, and reaps orphans. When ctx ends, it runs Stop.
func (c Container) Run(ctx context.Context) error {
	if os.Getpid() != 1 {
		return errors.New("this command must be the first process of a container: leave out docker's --init and --pid")
	}
	// Only this thread enters the new cgroup namespace, so it must start all children.
	runtime.LockOSThread()
	if err := setUpContainer(); errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("the container must be privileged: run it with --privileged (%w)", err)
	} else if err != nil {
		return fmt.Errorf("set up the container: %w", err)
	}
	exits := make(chan os.Signal, 1)
	signal.Notify(exits, unix.SIGCHLD)
	if err := runReaping(ctx, exits, c.Start); err != nil && !c.Repairable {
		return err
	}
	if err := runReaping(ctx, exits, nil); err != nil {
		return err
	}
	// The runtime bounds this by killing the container.
	return runReaping(context.WithoutCancel(ctx), exits, c.Stop)
}

func setUpContainer() error {
	if err := unshareMounts(); err != nil {
		return err
	}
	if err := mountRun(); err != nil {
		return err
	}
	// /var is a volume, which may be empty.
	if err := os.Symlink("/run", "/var/run"); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if err := os.MkdirAll("/var/tmp", 0o700); err != nil {
		return err
	}
	if err := cgroup.Nest(); err != nil {
		return err
	}
	return shareMounts()
}

// runReaping reaps children until the command, if there is one, has exited, or ctx ends.
func runReaping(ctx context.Context, exits <-chan os.Signal, command []string) error {
	pid := 0
	if command != nil {
		process, err := os.StartProcess(command[0], command, &os.ProcAttr{Files: []*os.File{os.Stdin, os.Stdout, os.Stderr}})
		if err != nil {
			return err
		}
		pid = process.Pid
		_ = process.Release()
	}
	for {
		select {
		case <-exits:
		case <-ctx.Done():
			if pid != 0 {
				_ = unix.Kill(pid, unix.SIGTERM) // It may have exited.
			}
			return nil
		}
		if status, ended := reap(pid); ended && status != 0 {
			return fmt.Errorf("%s failed: %s", command[1], describe(status))
		} else if ended {
			return nil
		}
	}
}
